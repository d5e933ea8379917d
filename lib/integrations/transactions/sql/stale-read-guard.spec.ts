import { describe, expect, test } from '@jest/globals';
import { memory } from '../../../backends/memory/index.js';
import { Locks } from '../../../core/locks.js';
import { snapshotUseOf } from './snapshot-use.js';
import { runSqlTransaction } from './sql-transaction.js';

test.each([
  ['SELECT n FROM stock', 'read'],
  ['(SELECT n FROM a) UNION (SELECT n FROM b)', 'read'],
  ['/* trace */ WITH s AS (SELECT n FROM stock) SELECT 1', 'read'],
  ['SET @n = (SELECT n FROM stock)', 'read'],
  ['TABLE stock', 'read'],
  ["SELECT n FROM stock WHERE note = 'x for update y' -- for update", 'read'],
  ['UPDATE stock SET n = 1; SELECT n FROM stock', 'read'],
  ['SELECT n FROM stock WHERE id IN (SELECT id FROM orders) FOR UPDATE', 'incidental'],
  ['START TRANSACTION WITH CONSISTENT SNAPSHOT', 'incidental'],
  ['CALL restock()', 'incidental'],
  ['SELECT n FROM stock FOR\nUPDATE SKIP LOCKED;', 'none'],
  ['SELECT n FROM stock FOR SHARE', 'none'],
  ['SELECT n FROM stock LOCK IN SHARE MODE', 'none'],
  ['SELECT 1', 'none'],
  ['SELECT EXTRACT(YEAR FROM now()) FROM DUAL', 'none'],
  ["INSERT INTO log SELECT ';' FROM stock", 'none'],
  ['WITH s AS (SELECT n FROM stock) UPDATE orders, s SET orders.n = s.n', 'none'],
  ['SET @tenant = 1', 'none'],
  ['SAVEPOINT a', 'none'],
])('%j uses the snapshot as: %s', (sql, use) => {
  expect(snapshotUseOf(sql)).toBe(use);
});

describe('a MySQL transaction', () => {
  const READ = 'SELECT n FROM stock';
  type Work = (query: (sql: string) => Promise<unknown>) => Promise<unknown>;

  /** Returns the first word of each statement that reaches the server, and then any error's code. */
  async function run(work: Work, lookUp: () => Promise<unknown[]>, isolation?: string): Promise<string> {
    const sent: string[] = [];
    await runSqlTransaction({ connection: {}, dialect: 'mysql', isolation }, async (transaction, enter) => {
      const query = async (sql: string): Promise<unknown> =>
        transaction.observe(sql, async () => sent.push(sql.split(' ')[0] ?? ''));
      transaction.queryWith((sql) => query(sql).then(lookUp));
      await enter(undefined, () => work(query));
    }).catch((error: { code: string }) => sent.push(error.code));
    return sent.join(' ');
  }

  const locks = new Locks(memory());
  const repeatable = async (): Promise<unknown[]> => [{}];
  const readFirst: Work = (query) => query(READ).then(() => locks.using('k', () => query(READ)));

  test.each([
    [undefined, 'SELECT SHOW LOCK_AFTER_SNAPSHOT'],
    ['REPEATABLE READ', 'SELECT LOCK_AFTER_SNAPSHOT'],
    ['READ COMMITTED', 'SELECT SELECT'],
    ['SERIALIZABLE', 'SELECT SELECT'],
  ])('that reads before and under its lock at level %s sends: %s', async (isolation, expected) => {
    expect(await run(readFirst, repeatable, isolation)).toBe(expected);
  });

  test("asks once for the session's level, and keeps the order of its statements", async () => {
    const work: Work = async (query) => {
      await query(READ);
      await locks.using('k', () =>
        Promise.all([READ, 'UPDATE stock', READ].map(query)).then(() => query(READ)),
      );
    };
    expect(await run(work, async () => [])).toBe('SELECT SHOW SELECT UPDATE SELECT SELECT');
  });

  test('fails the read with the error of that question', async () => {
    const fail = (): Promise<never> =>
      Promise.reject(Object.assign(new Error('reset'), { code: 'ECONNRESET' }));
    expect(await run(readFirst, fail)).toBe('SELECT SHOW ECONNRESET');
  });

  test('reads without a question under a lock that an enclosing call has held since before', async () => {
    expect(await locks.using('k', () => run(readFirst, repeatable))).toBe('SELECT SELECT');
  });

  test('is refused after it has waited for a parallel transaction under the same enclosing call', async () => {
    const both = await locks.using('k', () => Promise.all([1, 2].map(() => run(readFirst, repeatable))));
    expect(both).toEqual(['SELECT SELECT', 'SELECT SHOW LOCK_AFTER_SNAPSHOT']);
  });
});
