import { beforeAll, describe, expect, test } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { variants } from '../../support/variants.js';
import { post, useProgram, useServer } from '../roll-out.js';

const server = useServer(() => PostgresServer.start(), postgres);
const start = useProgram('transactions/strict-app');

beforeAll(() =>
  server.it.query(
    'CREATE TABLE stock AS SELECT 0 AS n; CREATE TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)',
  ),
);

const early = (site: string): RegExp => new RegExp(`released before its transaction.*${site}.*strict: true`);
const overlap = /Two reentrant calls.*Stock.add.*strict: true/;
const shared = (site: string): RegExp => new RegExp(`event listener shares the lock.*${site}.*strict: true`);

/**
 * The route of each call shape, the increments that one caller commits, the warnings that it must cause without `strict`,
 * and its error with `strict`. A shape without warnings must be safe in both modes.
 */
const SHAPES: readonly (readonly [route: string, increments: number, warnings: RegExp[], error?: RegExp])[] =
  [
    ['lockAbove/-', 1, []],
    ['lockBelow/-', 1, [early('Stock.lockBelow')]],
    ['caller/-', 1, [early('Stock.add')]],
    ['using/-', 1, [early('strict-app')]],
    ['twoCalls/-', 2, [early('Stock.add')]],
    ['parallel/-', 3, [early('Stock.add')]],
    ['parallelTransactions/-', 2, [overlap]],
    ['rollback/-', 0, [early('Stock.add')], /planned/],
    ['failingCommit/-', 0, [early('Stock.add')], /duplicate key/],
    ['manual/-', 1, [early('Stock.addOn')]],
    ['manualAfterAwait/-', 1, [early('Stock.addOn')]],
    ['manualRollback/-', 0, [early('Stock.addOn')], /planned/],
    ['manualFailingCommit/-', 0, [early('Stock.addOn')], /duplicate key/],
    ['manualAbandoned/-', 0, [early('Stock.addOn')]],
    ['manualFailingBegin/-', 1, []],
    ['manualAfterManual/-', 1, [early('Stock.addOn')]],
    ['besideManual/-', 1, [early('Stock.add')]],
    ['besideCallback/-', 1, []],
    ['job/-', 1, [early('Stock.add')]],
    ['propagation/nested', 1, [early('Stock.add')]],
    ['propagation/requiresNew', 1, [early('Stock.add')]],
    ['propagation/supports', 1, [early('Stock.add')]],
    ['propagation/mandatory', 1, [early('Stock.add')]],
    ['propagation/notSupported', 1, []],
    ['never/-', 1, []],
    ['twoConnections/-', 1, [early('Stock.onOther')]],
    ['emits/-', 2, [shared('Stock.listener')]],
    ['publishes/handler', 2, [shared('Stock.add')]],
    ['publishes/saga', 2, [shared('Stock.add')]],
    ['awaitsListener/-', 0, [], /its emitter holds the key.*emitAsync/],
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
  test('with strict, no call shape loses an update or leaves a lock behind', async () => {
    const { url } = await start(`${server.url}#${library}#strict`);
    for (const [route, increments, , error] of SHAPES) {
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

  test('without strict, each call shape is safe or warns once per call site', async () => {
    const { url } = await start(`${server.url}#${library}#lenient`);
    for (const [route, increments, expected] of SHAPES) {
      const { callers, n, warnings } = await run(url, route);
      expect({ route, warnings }).toEqual({
        route,
        warnings: expect.arrayContaining(expected.map((one) => expect.stringMatching(one))),
      });
      expect(warnings).toEqual([...new Set(warnings)]);
      if (expected.length > 0) continue;
      expect({ route, n }).toEqual({ route, n: callers * increments });
      // only @nestjs-cls/transactional tells when it has suspended a transaction
      const isSuspensionHidden = route === 'propagation/notSupported' && library !== 'nestjs-cls';
      expect({ route, warnings }).toEqual({ route, warnings: isSuspensionHidden ? warnings : [] });
    }
  });
});
