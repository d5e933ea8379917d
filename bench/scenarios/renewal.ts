import { idOf } from '../libraries/library.js';
import { libraries } from '../libraries/index.js';
import { median, sum } from '../meters/stats.js';
import { extraColumn, extraOf, quantileColumn, mediansOf } from './columns.js';
import { entriesOf, type Target, type Scenario } from './scenario.js';

const TTL_MS = 10_000;
const TICKS_IN_TTL = 3;

const QUICK_MS = 100;

const CLIENT = 'client CPU ms/tick';
const SERVER = 'server CPU ms/tick';
const HEAP = 'heap bytes/lease';
const LOST = 'lost';

const targets: readonly Target[] = [
  target('calls a tick', 100, (results) => median(mediansOf('interlock', results))),
  target('heap bytes a lease', 2_048, (results) => median(extraOf(HEAP, 'interlock', results))),
  target('leases lost', 0, (results) =>
    results.has('interlock') ? sum(extraOf(LOST, 'interlock', results)) : NaN,
  ),
];

export const renewals: readonly Scenario[] = [
  renewalOf(100, { ttls: 1, targets: [] }),
  renewalOf(1_000, { ttls: 1, targets: [] }),
  renewalOf(10_000, { ttls: 6, targets }),
];

/** @param ttls how many TTLs this library holds the leases for; the others hold them for one */
function renewalOf(size: number, { ttls, targets }: { ttls: number; targets: readonly Target[] }): Scenario {
  const [oursSeconds, theirsSeconds] = [(ttls * TTL_MS) / 1000, TTL_MS / 1000];
  const theirs = ttls > 1 ? `, by the others for ${theirsSeconds} s` : '';
  return {
    name: `renewal-${size}`,
    title: `${size} leases of ${TTL_MS / 1000} s, held by one process for ${oursSeconds} s${theirs}; a tick is a third of the ttl`,
    rounds: 1,
    warmUp: false,
    columns: [
      quantileColumn('calls/tick', 0.5, 0),
      extraColumn(CLIENT, 1),
      extraColumn(SERVER, 1),
      extraColumn(HEAP, 0),
      // the worst round, because a median would hide its losses
      { title: LOST, digits: 0, figure: (name, results) => Math.max(...extraOf(LOST, name, results)) },
    ],
    targets,
    entries: entriesOf(libraries, async (library, rig) => {
      if (!library.renews) return { remark: 'does not renew' };
      return rig.inFreshReplica(async (replica) => {
        const leases = rig.size(size);
        const terms = { library: idOf(library), prefix: rig.freshKey(), leases, ttlMs: TTL_MS };
        const heapBytes = await replica.run('hold', terms);
        const ticks = rig.quick ? 1 : TICKS_IN_TTL * (library.name === 'interlock' ? ttls : 1);
        const forMs = rig.quick ? QUICK_MS : (ticks * TTL_MS) / TICKS_IN_TTL;
        const serverBefore = await rig.serverCpuMs();
        const { calls, cpuMs } = await replica.run('renewFor', { forMs });
        const serverCpuMs = (await rig.serverCpuMs()) - serverBefore;
        const lost = await replica.run('letGo', {});
        return {
          values: [calls / ticks],
          calls,
          acquisitions: leases,
          extra: {
            [CLIENT]: cpuMs / ticks,
            [SERVER]: serverCpuMs / ticks,
            [HEAP]: heapBytes,
            [LOST]: lost,
          },
        };
      });
    }),
  };
}

function target(title: string, limit: number, figure: Target['figure']): Target {
  return { title, digits: 0, figure, side: 'at most', limit };
}
