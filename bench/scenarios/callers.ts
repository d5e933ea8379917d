/** Concurrent callers in one process on Redis, each with a key of its own. */
import { onRedis, peers, redisSemaphore } from '../libraries/index.js';
import { idOf } from '../libraries/library.js';
import { ratio } from '../meters/stats.js';
import {
  callsColumn,
  extraColumn,
  extraOf,
  fastestPeerColumn,
  ratioColumn,
  spreadColumns,
} from './columns.js';
import { entriesOf, targetOf, type Column, type Scenario, type Target } from './scenario.js';

/** Per sample, shared among the callers. */
const CYCLES = 7_680;
const CLIENT_CPU = 'client CPU µs/lock';
const SERVER_CPU = 'server CPU µs/lock';

const timesSemaphore = ratioColumn(redisSemaphore.name);

const serverCpuToBare: Column = {
  title: 'server CPU × bare',
  digits: 2,
  figure: (name, results) => ratio(extraOf(SERVER_CPU, name, results), extraOf(SERVER_CPU, 'bare', results)),
};

export const callers: readonly Scenario[] = [
  scenarioOf('callers', 64, [
    targetOf(timesSemaphore, 'at least', 2),
    targetOf(serverCpuToBare, 'at most', 0.5),
  ]),
  scenarioOf('callers-256', 256, [targetOf(timesSemaphore, 'at least', 2.5)]),
];

function scenarioOf(name: string, callers: number, targets: readonly Target[]): Scenario {
  return {
    name,
    title: `${callers} callers on free keys`,
    servers: ['replicated'],
    samples: 3,
    rounds: 7,
    columns: [
      ...spreadColumns('locks/s', 0),
      timesSemaphore,
      fastestPeerColumn(
        '× fastest peer',
        peers.map((peer) => peer.name),
      ),
      extraColumn(CLIENT_CPU, 1),
      extraColumn(SERVER_CPU, 1),
      serverCpuToBare,
      { ...callsColumn, digits: 2 },
    ],
    targets,
    entries: entriesOf(onRedis, async (library, rig) => {
      const worker = rig.pinnedReplica(library);
      const each = rig.size(CYCLES / callers);
      // No collection is forced in the worker: it would double the CPU time of so short a sample.
      const beforeMs = await rig.redisCpuMs(library.server);
      const terms = { library: idOf(library), key: rig.freshKey(), callers, times: each };
      const { tookMs, cpuUs, calls } = await worker.run('cycleConcurrently', terms);
      const serverMs = (await rig.redisCpuMs(library.server)) - beforeMs;
      const acquisitions = callers * each;
      const extra = { [CLIENT_CPU]: cpuUs / acquisitions, [SERVER_CPU]: (1000 * serverMs) / acquisitions };
      return { values: [(1000 * acquisitions) / tookMs], calls, acquisitions, extra };
    }),
  };
}
