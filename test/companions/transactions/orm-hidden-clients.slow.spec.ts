import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const PROGRAM = 'test/companions/transactions/orm-hidden-clients-app';

let server: PostgresServer;
let library: CompiledLibrary;
beforeAll(async () => {
  server = await PostgresServer.start();
  library = await CompiledLibrary.make(PROGRAM);
});
afterAll(async () => {
  await server.stop();
  await library[Symbol.asyncDispose]();
});

async function run(format: string): Promise<unknown> {
  const { stdout } = await promisify(execFile)(process.execPath, [
    library.pathOf(PROGRAM),
    server.url,
    format,
  ]);
  return JSON.parse(stdout);
}

test('a library that is loaded as CommonJS is tracked wherever its clients are, and one that is only installed is not named', async () => {
  expect(await run('commonjs')).toEqual({
    kept: { Drizzle: true, Kysely: true, Knex: true },
    lines: [expect.stringContaining('tracked transaction libraries: Drizzle, Kysely, Knex.')],
  });
});

test('the client of an ES module is tracked and named when it appears, or one warning gives the line to add', async () => {
  expect(await run('module')).toEqual({
    kept: { constant: false, proxy: true, lazyModule: true, requestScoped: true },
    lines: [
      expect.stringContaining('tracked transaction libraries: none.'),
      expect.stringMatching(/^Drizzle began a transaction.*Add trackTransactionsOf\(db\)/),
      'The transactions of Drizzle are tracked from now on.',
      'The transactions of Kysely are tracked from now on.',
    ],
  });
});
