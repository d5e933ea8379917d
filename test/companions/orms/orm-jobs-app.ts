/** Changes jobs in the transactions of each library, and prints the jobs that remain and the errors. */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { JobService, LockModule, trackTransaction, type LockBackend } from '../../../lib/index.js';
import { ChangeQueue } from '../../../lib/jobs/changes/change-queue.js';
import { clientsOf, type Transaction } from './orm-clients.js';

const [url = '', payload = '', otherUrl = ''] = process.argv.slice(2);
const clients = await clientsOf(url);

let afterCommit = 0;
const { addCommitted } = ChangeQueue.prototype;
ChangeQueue.prototype.addCommitted = function (change) {
  afterCommit++;
  return addCommitted.call(this, change);
};

async function jobsAt(address: string): Promise<JobService> {
  const backend: LockBackend = address.startsWith('postgres')
    ? postgres(address, { schema: 'public' })
    : mysql(address);
  class App {}
  Module({ imports: [LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '20s' })] })(App);
  return (await NestFactory.createApplicationContext(App, { logger: false })).get(JobService);
}

function decline(): never {
  throw new Error('declined');
}

const services = { same: await jobsAt(url), other: await jobsAt(otherUrl) };
const results: Record<string, object> = {};
for (const [name, client] of Object.entries(clients)) {
  const adapter = {
    connection: client,
    transaction: <T>(work: (transaction: Transaction) => Promise<T>) =>
      client.transaction(work) as Promise<T>,
  };
  for (const [place, jobs] of Object.entries(services)) {
    const errors = new Set<string>();
    const record = (error: Error): void => void errors.add(error.message.replace(/"[^"]*"/, 'JOB'));
    const schedule = (job: string, transaction: Transaction | boolean) =>
      jobs.schedule(`${name}:${job}`, { handler: 'report', every: '1h', data: payload, transaction });
    const remove = (job: string, transaction: Transaction | true) =>
      jobs.remove(`${name}:${job}`, { transaction });
    afterCommit = 0;

    for (const job of ['kept', 'removed']) await schedule(job, false);
    await trackTransaction(adapter, () => schedule('tracked', true)).catch(record);
    await trackTransaction(adapter, (transaction) => remove('removed', transaction)).catch(record);
    await trackTransaction(adapter, () => remove('kept', true).then(decline)).catch(record);
    await client.transaction((transaction) => schedule('untracked', transaction)).catch(record);
    await client.transaction((transaction) => schedule('undone', transaction).then(decline)).catch(record);

    const page = await jobs.schedules({ prefix: `${name}:` });
    const remaining = page.jobs
      .filter(({ data }) => data === payload)
      .map(({ job }) => job.slice(name.length + 1));
    results[`${name} ${place}`] = { remaining, afterCommit, errors: [...errors] };
  }
}
process.stdout.write(JSON.stringify(results), () => process.exit());
