import { idOf, type LibraryGroup } from '../contestants/contestant.js';
import { onMariadb, onPostgres } from '../contestants/databases.js';
import { onRedis } from '../contestants/index.js';
import { median } from '../stats.js';
import { callsColumn, spreadColumns, mediansOf } from './columns.js';
import { entriesOf, type Target, type Scenario } from './scenario.js';

const LIMIT_MS = 30_000;

const target: Target = {
  title: 'all at once, × a few at a time',
  digits: 2,
  figure: (results) => median(mediansOf('interlock', results)),
  side: 'at most',
  limit: 1.3,
};

/** Imitates an import that locks every row concurrently. */
export const bursts: readonly Scenario[] = [
  burstOf(onRedis, 'burst', 'Redis', 10_000),
  burstOf(onPostgres, 'postgres-burst', 'PostgreSQL', 5_000),
  burstOf(onMariadb, 'mariadb-burst', 'MariaDB', 5_000),
];

function burstOf({ server, contestants }: LibraryGroup, name: string, where: string, size: number): Scenario {
  return {
    name,
    title: `${where}, ${size} free locks at once; against the same 20 at a time`,
    server,
    rounds: 3,
    columns: [...spreadColumns('× 20 at a time', 2), callsColumn],
    targets: [target],
    entries: entriesOf(contestants, async (contestant, rig) => {
      const replica = rig.replica(contestant);
      const calls = rig.size(size);
      const limitMs = rig.limitMs(LIMIT_MS, contestant);
      const terms = { contestant: idOf(contestant), key: rig.freshKey(), calls, limitMs };
      const { fewMs, allMs, served, commands } = await replica.run('burst', terms);
      if (served < calls) {
        await rig.replace(replica);
        return { remark: `${served} of ${calls} had their lock within ${Math.round(allMs / 1000)} s` };
      }
      await rig.replaceIfLeaking(contestant, replica);
      return { values: [allMs / fewMs], calls: commands, acquisitions: calls };
    }),
  };
}
