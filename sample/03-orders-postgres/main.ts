/** `npm start -- 03`: thirty orders, three replicas, one database. See README.md. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { Pool } from 'pg';
import { runSample, type Cleanup } from '../shared/run-sample.js';
import { postgresFor } from '../shared/postgres.js';
import { OrdersModule } from './orders/orders.module.js';
import { OrdersService } from './orders/orders.service.js';
import { SCHEMA } from './orders/orders.tokens.js';

const HELP = `npm start -- 03 [flags]

  --url postgres://…   use an existing database (default: start a temporary PostgreSQL server)
  --help               show this help`;

const REPLICAS = ['replica-1', 'replica-2', 'replica-3'];
const ORDERS = 30;

await runSample({
  help: HELP,
  options: { url: { type: 'string' } },
  successMessage: 'Every order was shipped exactly once, and the stale write was rejected.',
  run: async ({ url }, cleanup) => run(await postgresFor(url, cleanup), cleanup),
});

/** @returns a message for each failed check */
async function run(connectionString: string, cleanup: Cleanup): Promise<readonly string[]> {
  const connect = (): Pool => {
    const pool = new Pool({ connectionString, max: 5 });
    // `end` does not wait for connections to close, so the server's shutdown may still terminate some.
    pool.on('error', () => undefined);
    cleanup.add(() => pool.end());
    return pool;
  };
  const database = connect();
  cleanup.add(() => database.query(`DROP SCHEMA IF EXISTS ${SCHEMA} CASCADE`));
  await seedOrders(database);
  const services: OrdersService[] = [];
  for (const name of REPLICAS) {
    const module = OrdersModule.of(name, connect());
    const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
    cleanup.add(() => app.close());
    services.push(app.get(OrdersService));
  }
  console.log(`Orders: ${ORDERS}, each attempted by ${REPLICAS.length} replicas\n`);

  const late = await services[0]?.shipAfterExpiry(0);
  await Promise.all(services.map((service, nth) => shipAll(service, nth * 10)));

  const { rows } = await database.query<{ by: string | null; times: number }>(
    `SELECT by, times FROM ${SCHEMA}.orders`,
  );
  for (const name of REPLICAS)
    console.log(`  ${name} shipped ${rows.filter(({ by }) => by === name).length}`);
  console.log(`  a holder paused past its TTL wrote ${late} rows`);
  const wrong = rows.filter(({ times }) => times !== 1).length;
  return [
    ...(wrong > 0 ? [`${wrong} orders were shipped more than once or not at all`] : []),
    ...(late === 0 ? [] : ['An order was shipped by a replica that had lost the lock']),
  ];
}

async function seedOrders(database: Pool): Promise<void> {
  await database.query(`
    DROP SCHEMA IF EXISTS ${SCHEMA} CASCADE;
    CREATE SCHEMA ${SCHEMA};
    CREATE TABLE ${SCHEMA}.orders (id integer PRIMARY KEY, state text DEFAULT 'new', by text, times integer DEFAULT 0);
    INSERT INTO ${SCHEMA}.orders (id) SELECT * FROM generate_series(0, ${ORDERS - 1})`);
}

/** Tries to ship every order. Each replica starts at a different one. */
async function shipAll(service: OrdersService, first: number): Promise<void> {
  await Promise.all(Array.from({ length: ORDERS }, (_, nth) => service.ship((first + nth) % ORDERS)));
}
