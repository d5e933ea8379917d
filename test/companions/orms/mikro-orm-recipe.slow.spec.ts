/** Runs the MikroORM recipe of the transactions guide in concurrent requests that have already loaded the entity. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { MikroORM, type EntityManager, type EntitySchema } from '@mikro-orm/postgresql';
import { LockService } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { importSnippet } from '../../docs/import-snippet.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

interface Recipe {
  Stock: EntitySchema<{ sku: string; units: number }>;
  restock: (em: EntityManager, locks: LockService, sku: string) => Promise<void>;
}

const HEADING = 'Avoid a stale entity and a lost update in MikroORM';
let server: PostgresServer;

beforeAll(async () => {
  server = await PostgresServer.start();
  await server.query('CREATE TABLE stock (sku text PRIMARY KEY, units integer NOT NULL)');
});
afterAll(() => server.stop());

async function unitsAfterEightRequests({ Stock, restock }: Recipe, sku: string): Promise<number> {
  await server.query('INSERT INTO stock VALUES ($1, 0)', [sku]);
  const orm = await MikroORM.init({ clientUrl: server.url, entities: [Stock] });
  const options = { prefix: 'shop', wait: '1m', callTimeout: '20s' } as const;
  const instances = [1, 2].map(() => new LockService(postgres(server.url, { schema: 'locks' }), options));
  try {
    const requests = instances.flatMap((locks) => [1, 2, 3, 4].map(() => ({ locks, em: orm.em.fork() })));
    await Promise.all(requests.map(({ em }) => em.findOneOrFail(Stock, { sku })));
    await Promise.all(requests.map(({ em, locks }) => restock(em, locks, sku)));
    // A flush at the end of the request must not write the earlier state back.
    for (const { em } of requests.toReversed()) await em.flush();
    return (await orm.em.fork().findOneOrFail(Stock, { sku })).units;
  } finally {
    await Promise.all([orm.close(), ...instances.map((locks) => locks.stop())]);
  }
}

test('all eight increments survive', async () => {
  const recipe = await importSnippet<Recipe>('transactions', HEADING);

  expect(await unitsAfterEightRequests(recipe, 'mug')).toBe(8);
});

test('without refresh, only one survives', async () => {
  const recipe = await importSnippet<Recipe>('transactions', HEADING, (code) =>
    code.replace('refresh: true', ''),
  );

  expect(await unitsAfterEightRequests(recipe, 'cup')).toBe(1);
});
