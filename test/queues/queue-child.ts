/**
 * A program that consumes a queue and may be killed or frozen meanwhile; it reports events in lines of JSON. Its first
 * argument is that of `redis()`, or names a URL of another server, as in `{"postgres":"postgres://…"}`:
 *
 *     node --import ./scripts/ts.mjs test/queues/queue-child.ts '{"port":6379}' <prefix> <queue> <visibility ms> <work ms>
 */
import 'reflect-metadata';
import { mysql } from '../../lib/backends/mysql/index.js';
import { postgres } from '../../lib/backends/postgres/index.js';
import { redis } from '../../lib/backends/redis/index.js';
import { LockService } from '../../lib/locks/lock.service.js';
import { QueueService } from '../../lib/queues/queue.service.js';
import { consume, type ConsumerEvent } from './consume.js';

const [target = '', prefix = '', queue = '', visibility = '', workMs = ''] = process.argv.slice(2);
const given = JSON.parse(target) as {
  readonly postgres?: string;
  readonly mysql?: string;
  readonly port: number;
};
const backend =
  given.postgres !== undefined
    ? postgres(given.postgres, { schema: 'public', max: 2 })
    : given.mysql !== undefined
      ? mysql(given.mysql, { connectionLimit: 2 })
      : redis(given);
const queues = new QueueService(new LockService(backend, { prefix }));
const report = (told: ConsumerEvent): void => void process.stdout.write(`${JSON.stringify(told)}\n`);
await queues.onModuleInit();
process.stdout.write('ready\n');
await consume(queues, queue, { visibilityMs: Number(visibility), workMs: Number(workMs) }, report);
