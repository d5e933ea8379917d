/** Pushes inside and outside the transactions of each library, and prints the delivered messages and the errors. */
import 'reflect-metadata';
import { Logger } from '@nestjs/common';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { LockService, trackTransaction } from '../../../lib/index.js';
import { QueueService } from '../../../lib/queues/index.js';
import { clientsOf, type Transaction } from './orm-clients.js';

Logger.overrideLogger(false);
const [url = '', payload = ''] = process.argv.slice(2);
const clients = await clientsOf(url);
const locks = new LockService(url.startsWith('postgres') ? postgres(url, { schema: 'public' }) : mysql(url), {
  prefix: 'interlock',
  callTimeout: '20s',
});
const queues = new QueueService(locks);
await queues.onModuleInit();

const results: Record<string, object> = {};
for (const [name, client] of Object.entries(clients)) {
  const errors = new Set<string>();
  const record = (error: Error): void => void errors.add(error.message);
  const push = (data: string, transaction: Transaction | true) => queues.push('mail', data, { transaction });
  const decline = (): never => {
    throw new Error('declined');
  };
  const adapter = {
    connection: client,
    transaction: <T>(work: (transaction: Transaction) => Promise<T>) =>
      client.transaction(work) as Promise<T>,
  };

  await client.transaction((transaction) => push(payload, transaction)).catch(record);
  await client.transaction((transaction) => push('rolled back', transaction).then(decline)).catch(record);
  await trackTransaction(adapter, () => push('tracked', true)).catch(record);
  await trackTransaction(adapter, () => push('rolled back', true).then(decline)).catch(record);
  for (const outside of client.outside) await push('outside', outside as Transaction).catch(record);

  const messages = await queues.takeMany('mail', { max: 10 });
  results[name] = { delivered: messages.map(({ data }) => data), errors: [...errors] };
}
process.stdout.write(JSON.stringify(results), () => process.exit());
