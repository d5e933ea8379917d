import { beforeAll, describe, expect, test } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { variants } from '../../support/variants.js';
import { post, useProgram, useServer } from '../roll-out.js';

const server = useServer(
  () => PostgresServer.start(),
  (url) => postgres(url, { schema: 'public' }),
);
const start = useProgram('transactions/call-shapes-app');

beforeAll(() =>
  server.it.query(
    'CREATE TABLE stock AS SELECT 0 AS n; CREATE TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)',
  ),
);

/** The route of each call shape, the increments that one caller commits, and its error. */
const SHAPES: readonly (readonly [route: string, increments: number, error?: RegExp])[] = [
  ['lockAbove/-', 1],
  ['lockBelow/-', 1],
  ['caller/-', 1],
  ['using/-', 1],
  ['twoCalls/-', 2],
  ['parallel/-', 3],
  ['parallelTransactions/-', 2],
  ['rollback/-', 0, /planned/],
  ['failingCommit/-', 0, /duplicate key/],
  ['manual/-', 1],
  ['manualAfterAwait/-', 1],
  ['manualRollback/-', 0, /planned/],
  ['manualFailingCommit/-', 0, /duplicate key/],
  ['manualAbandoned/-', 0],
  ['manualFailingBegin/-', 1],
  ['manualAfterManual/-', 1],
  ['besideManual/-', 1],
  ['besideCallback/-', 1],
  ['job/-', 1],
  ['propagation/nested', 1],
  ['propagation/requiresNew', 1],
  ['propagation/supports', 1],
  ['propagation/mandatory', 1],
  ['propagation/notSupported', 1],
  ['never/-', 1],
  ['twoConnections/-', 1],
  ['emits/-', 2],
  ['publishes/handler', 2],
  ['publishes/saga', 2],
  ['awaitsListener/-', 0],
];

interface Report {
  readonly callers: number;
  readonly warnings: string[];
  readonly errors: string[];
}

async function run(url: string, route: string): Promise<Report & { n: unknown }> {
  await server.it.query('UPDATE stock SET n = 0');
  const report = await post<Report>(`${url}/${route}`);
  const [row] = await server.it.query('SELECT n FROM stock');
  return { ...report, n: row?.['n'] };
}

// orm-table.slow.spec.ts runs every library in CI.
describe.each(variants(['nestjs-cls', 'typeorm-transactional', 'mikro-orm']))('%s', (library) => {
  test('no call shape loses an update or leaves a lock behind', async () => {
    const { url } = await start(`${server.url}#${library}`);
    for (const [route, increments, error] of SHAPES) {
      const { callers, ...report } = await run(url, route);
      expect({ route, ...report, lock: await server.locks.inspect('stock') }).toEqual({
        route,
        n: callers * increments,
        warnings: [],
        errors: error ? Array(callers).fill(expect.stringMatching(error)) : [],
        lock: null,
      });
    }
  });
});
