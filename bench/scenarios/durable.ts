/** The production profile: durable commits, network latency, and a new key for every lock. */
import { type LockLibrary, type ServerName } from '../libraries/library.js';
import { onDurableMariadb, onDurablePostgres, SMALL_POOL } from '../libraries/durable.js';
import { onDurableRedis } from '../libraries/index.js';
import { PREFETCHING, sqlQueueLibraries } from '../libraries/queues.js';
import { ratio } from '../meters/stats.js';
import { extraColumn, extraOf, ratioTo } from './columns.js';
import { contended } from './contended.js';
import { entriesOf, type Scenario, type Target } from './scenario.js';
import { throughputOf } from './throughput.js';

const MESSAGES = 3_000;
const QUEUE_CONCURRENCY = 50;

function locks(
  server: ServerName,
  title: string,
  libraries: readonly LockLibrary[],
  targets: readonly Target[],
): Scenario {
  return throughputOf(
    { server, libraries },
    { name: server, title: `${title} with fsync and network latency`, targets },
  );
}

function timesBare(limit: number): Target[] {
  return ['interlock', SMALL_POOL].map((name) => ({
    title: `${name}, × bare`,
    digits: 2,
    figure: (results) => ratioTo(name, 'bare', results),
    side: 'at least',
    limit,
  }));
}

const queue: Scenario = {
  name: 'durable-queue',
  title: `PostgreSQL queues with fsync and network latency, concurrency ${QUEUE_CONCURRENCY}, messages per second`,
  server: 'durable-postgres',
  rounds: 3,
  columns: ['push', 'bulk push', 'consume'].map((title) => extraColumn(title, 0)),
  targets: ['bulk push', 'consume'].map((column) => ({
    title: `${column}, × graphile-worker`,
    digits: 2,
    figure: (results) =>
      ratio(extraOf(column, PREFETCHING, results), extraOf(column, 'graphile-worker', results)),
    side: 'at least',
    limit: 1.2,
  })),
  entries: entriesOf(sqlQueueLibraries, async (library, rig) => {
    const run = (task: 'pushOften' | 'pushInBulk' | 'workOff'): Promise<number> =>
      rig.replica(library).run(task, {
        library: library.name,
        queue: rig.freshKey(),
        messages: rig.size(MESSAGES),
        atOnce: QUEUE_CONCURRENCY,
      });
    const extra = {
      push: await run('pushOften'),
      'bulk push': await run('pushInBulk'),
      consume: await run('workOff'),
    };
    return { values: [], calls: 0, acquisitions: 0, extra };
  }),
};

export const durable: readonly Scenario[] = [
  locks('durable-postgres', 'PostgreSQL', onDurablePostgres, timesBare(3)),
  locks('durable-mariadb', 'MariaDB', onDurableMariadb, timesBare(2)),
  ...contended,
  locks('durable-redis', 'Redis', onDurableRedis, []),
  queue,
];
