/** Pushes inside TypeORM transactions, and prints the stored rows, the delivered messages and the refusals. */
import 'reflect-metadata';
import { Logger } from '@nestjs/common';
import { DataSource, type EntityManager, type QueryRunner } from 'typeorm';
import { mysql } from '../../lib/backends/mysql/index.js';
import { postgres } from '../../lib/backends/postgres/index.js';
import { LockService } from '../../lib/index.js';
import { QueueService } from '../../lib/queues/index.js';

Logger.overrideLogger(false);
const url = process.argv[2] ?? '';
const isPostgres = url.startsWith('postgres');
const source = await new DataSource(
  isPostgres ? { type: 'postgres', url } : { type: 'mariadb', url },
).initialize();
const locks = new LockService(isPostgres ? postgres(url) : mysql(url), { callTimeout: '20s' });
const queues = new QueueService(locks);
await queues.onModuleInit();
await source.query('CREATE TABLE orders (id INT)');

async function order(transaction: EntityManager | QueryRunner, id: number): Promise<void> {
  await queues.push('orders', { id }, { transaction });
  await transaction.query(`INSERT INTO orders VALUES (${id})`);
}

const errors: string[] = [];
const record = (error: Error): void => void errors.push(error.message);

await source.transaction('REPEATABLE READ', (manager) => order(manager, 1));
await source
  .transaction(async (manager) => {
    await order(manager, 2);
    throw new Error('declined');
  })
  .catch(record);
const runner = source.createQueryRunner();
await runner.startTransaction();
await order(runner, 3);
await runner.commitTransaction();
await order(runner, 4).catch(record);
await runner.release();
await order(source.manager, 5).catch(record);

const rows: unknown = await source.query('SELECT id FROM orders ORDER BY id');
const messages = await queues.takeMany('orders', { max: 10 });
process.stdout.write(JSON.stringify({ rows, delivered: messages.map(({ data }) => data), errors }), () =>
  process.exit(),
);
