import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { numbersOf, documentedLine, SampleRuns, sum } from './sample-run.js';
import { freePort } from '../support/network/ports.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

function expectShipped(output: string): void {
  expect(output).toMatch(documentedLine('03-orders-postgres'));
  expect(output).toContain('Orders: 30, each attempted by 3 replicas');
  expect(sum(numbersOf(output, /replica-\d shipped (\d+)/g))).toBe(30);
  expect(output).toContain('a holder paused past its TTL wrote 0 rows');
  expect(output).toContain('✔ Every order was shipped exactly once, and the stale write was rejected.');
}

describe('The PostgreSQL orders sample', () => {
  it('ships each order once on a temporary server', async () => {
    const { code, output } = await samples.start('03').run;

    expectShipped(output);
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('removes only its own objects from an existing database', async () => {
    await using server = await PostgresServer.start();
    await server.query('CREATE TABLE orders (id integer)');

    const { code, output } = await samples.start('03', '--url', server.url).run;

    expectShipped(output);
    expect(code).toBe(0);
    const objects = await server.query(
      `SELECT relname AS name FROM pg_class WHERE relnamespace = 'public'::regnamespace
        UNION SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace
        UNION SELECT nspname FROM pg_namespace WHERE nspname LIKE '%interlock%'`,
    );
    expect(objects).toEqual([{ name: 'orders' }]);
  });

  it('cleans up when interrupted during server startup', async () => {
    const { run, interrupt } = samples.start('03');
    await samples.serverStarting();
    interrupt();
    const { code, output } = await run;

    expect(output).toContain('✘ Stopped by SIGINT.');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('reports an unreachable server without printing the password', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    const { code, output } = await samples.start('03', '--url', `postgres://ann:secret@${address}/none`).run;

    expect(output).toContain(
      `✘ Cannot connect to PostgreSQL at postgres://${address}/none: connect ECONNREFUSED ${address}.`,
    );
    expect(code).toBe(1);
  });
});
