import type { Work } from '../tasks/cost.js';
import { quantileColumn } from './columns.js';
import type { Scenario, Entry } from './scenario.js';

/**
 * Operations and their counts. Each takes some tenths of a second even with `--quick`, because CPU time has 10 ms
 * resolution.
 */
const WORKS: readonly (readonly [title: string, work: Work, times: number])[] = [
  ['Acquire and release, 20 callers on free keys', 'cycle', 20_000],
  ['Handoff between processes', 'hand-off', 4_000],
  ['Renewal (every 10 s per lock, every 2 s per leadership)', 'renewal', 2_000],
  ['One process waiting on one key, per second', 'place', 1_000],
];

/** Server CPU time per operation, from which capacity follows. */
export const costs: readonly Scenario[] = [
  costOf('redis', 'cost', 'Redis'),
  costOf('postgres', 'postgres-cost', 'PostgreSQL'),
];

function costOf(server: 'redis' | 'postgres', name: string, where: string): Scenario {
  return {
    name,
    title: `CPU time of ${where} per operation`,
    servers: [server],
    rounds: 1,
    warmUp: false,
    columns: [quantileColumn('server CPU µs', 0.5, 1)],
    targets: [],
    entries: WORKS.map(([title, work, times]): Entry => ({
      name: title,
      async measure(rig) {
        return rig.inFreshReplica(async (replica) => {
          await replica.run('openTwo', { server });
          const beforeMs = rig.cpuMsOf(server);
          const done = await replica.run('cost', { work, key: rig.freshKey(), times });
          const tookMs = rig.cpuMsOf(server) - beforeMs;
          return { values: [(1000 * tookMs) / done], calls: 0, acquisitions: times };
        }, server);
      },
    })),
  };
}
