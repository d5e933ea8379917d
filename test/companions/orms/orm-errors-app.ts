/** Lets a consumer and a job fail with a real error of each library, and prints the log. */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { PrismaPg } from '@prisma/adapter-pg';
import { drizzle } from 'drizzle-orm/node-postgres';
import { integer, pgTable, text } from 'drizzle-orm/pg-core';
import { DataSource } from 'typeorm';
import { z } from 'zod';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { JobHandler, JobService, LockModule, type JobContext } from '../../../lib/index.js';
import { Consumes, QueueModule, QueueService, type Message } from '../../../lib/queues/index.js';
import { generatePrismaClient } from '../prisma-client.js';

interface Prisma {
  readonly customer: { create(args: object): Promise<unknown> };
}

const [url = ''] = process.argv.slice(2);
const columns = Array.from({ length: 14 }, (_, nth) => `shipping_address_${nth}`);
const db = drizzle(url);
await db.execute(
  `CREATE TABLE customer (id int PRIMARY KEY, ${columns.map((name) => `${name} text`).join()})`,
);
await db.execute('INSERT INTO customer (id) VALUES (1)');
const customer = pgTable('customer', {
  id: integer(),
  ...Object.fromEntries(columns.map((name) => [name, text()])),
});
const prisma = new (generatePrismaClient<new (options: object) => Prisma>('postgresql'))({
  adapter: new PrismaPg(url),
});
const typeOrm = await new DataSource({ type: 'postgres', url }).initialize();
const address = z.object({
  ...Object.fromEntries(columns.map((name) => [name, z.string()])),
  email: z.email(),
});

const FAILURES: Readonly<Record<string, () => Promise<unknown>>> = {
  Drizzle: () =>
    db
      .insert(customer)
      .values({ id: 1, [columns[13]!]: 'hunter2' })
      .returning(),
  Prisma: () => prisma.customer.create({ data: { id: 1 } }),
  TypeORM: () => typeOrm.query(`INSERT INTO customer (id, ${columns[0]}) VALUES (1, $1)`, ['hunter2']),
  Zod: () => address.parseAsync({ email: 'none' }),
};

@Injectable()
class Customers {
  @Consumes('customers')
  async consume({ data }: Message<string>): Promise<void> {
    await FAILURES[data]?.();
  }

  @JobHandler('customers')
  async run({ data }: JobContext<string>): Promise<void> {
    await FAILURES[data]?.();
  }
}

@Module({
  imports: [
    LockModule.forRoot({
      backend: postgres(url, { schema: 'public' }),
      prefix: 'interlock',
      callTimeout: '20s',
    }),
    QueueModule.forRoot({ maxDeliveries: 1 }),
  ],
  providers: [Customers],
})
class Shop {}

const lines: string[] = [];
const ignore = (): void => undefined;
const logger = {
  log: ignore,
  warn: ignore,
  error: (...parts: string[]) => void lines.push(parts.join('\n')),
};
const app = await NestFactory.createApplicationContext(Shop, { logger });
const [jobs, queues] = [app.get(JobService), app.get(QueueService)];
const names = Object.keys(FAILURES);
for (const name of names) {
  await queues.push('customers', name, { key: name });
  await jobs.schedule(name, { handler: 'customers', at: new Date(), data: name });
}
while ((await queues.inspect('customers')).dead < names.length) await sleep(20);
for (const name of names) while ((await jobs.runs(name))[0]?.outcome !== 'failed') await sleep(20);
await app.close();
process.stdout.write(JSON.stringify(lines), () => process.exit());
