import { describe, expect, test } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { Transaction } from '../../../core/boundaries/transaction.js';
import type { Dialect } from './dialects.js';
import { SqlTransaction } from './sql-transaction.js';

/** A statement, or a statement and the properties of its error. */
type Step = string | readonly [string, object];

async function run(
  dialect: Dialect,
  ...steps: Step[]
): Promise<{ transaction: SqlTransaction; outcomes: string[] }> {
  const connection = {};
  const transaction = new SqlTransaction(new Transaction({ connection }), { connection, dialect });
  const outcomes: string[] = [];
  for (const step of steps) {
    const [sql, failure] = typeof step === 'string' ? [step] : step;
    if (sql.startsWith('UPDATE')) transaction.tracked.onOutcome((outcome) => void outcomes.push(outcome));
    const send = async (): Promise<void> => {
      if (failure) throw Object.assign(new Error(sql), failure);
    };
    await transaction.observe(sql, send).catch(() => undefined);
  }
  return { transaction, outcomes };
}

describe('the outcome of each write', () => {
  const duplicate = ['INSERT', { code: '23505' }] as const;
  test.each<[string, Dialect, Step[], string[]]>([
    [
      'an error of the client',
      'postgres',
      ['UPDATE', ['SELECT', { code: 'P2025' }], 'COMMIT'],
      ['committed'],
    ],
    ['a refusal', 'postgres', ['UPDATE', duplicate, 'COMMIT'], ['rolled-back']],
    [
      'a refusal in a savepoint',
      'postgres',
      ['UPDATE', 'SAVEPOINT "a"', duplicate, 'rollback to a;', 'COMMIT'],
      ['committed'],
    ],
    ['a shutdown in the commit', 'postgres', ['UPDATE', ['COMMIT', { code: '57P01' }]], ['unknown']],
    [
      'a broken pipe in the commit',
      'mysql',
      ['UPDATE', ['COMMIT', { code: 'EPIPE', errno: -32 }], 'ROLLBACK'],
      ['unknown'],
    ],
    [
      'a swallowed deadlock',
      'mysql',
      ['UPDATE', ['DELETE', { cause: { errno: 1213 } }], 'COMMIT'],
      ['rolled-back'],
    ],
    ['an implicit commit', 'mysql', ['UPDATE', 'TRUNCATE log', 'ROLLBACK'], ['unknown']],
    [
      'a temporary table',
      'mysql',
      ['UPDATE', 'CREATE TEMPORARY TABLE t (n int)', 'ROLLBACK'],
      ['rolled-back'],
    ],
    [
      'two rollbacks to a savepoint',
      'other',
      [
        'SAVE TRANSACTION a',
        'UPDATE',
        'ROLLBACK TRANSACTION a',
        'UPDATE',
        'ROLLBACK TRANSACTION [a]',
        'UPDATE',
        'COMMIT TRANSACTION;',
      ],
      ['rolled-back', 'rolled-back', 'committed'],
    ],
  ])('after %s on %s', async (_, dialect, steps, expected) => {
    expect((await run(dialect, ...steps)).outcomes).toEqual(expected);
  });

  test('is rolled back when the connection fails, whose error stays unhandled', async () => {
    const { transaction, outcomes } = await run('postgres', 'UPDATE');
    const connection = new EventEmitter();
    transaction.endWith(connection);
    expect(() => connection.emit('error', new Error('reset'))).toThrow('reset');
    await transaction.end();
    expect([outcomes, connection.eventNames()]).toEqual([['rolled-back'], []]);
  });
});

test.each<[Dialect, string[], boolean]>([
  ['mysql', ['BEGIN', 'SET @tenant = 1', 'SAVEPOINT a'], false],
  ['mysql', ['START TRANSACTION WITH CONSISTENT SNAPSHOT'], true],
  ['mysql', ['SET @n = (SELECT n FROM stock)'], true],
  ['mysql', ['SET TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'BEGIN', 'SELECT 1'], false],
  ['postgres', ['BEGIN', 'SELECT 1'], false],
  ['postgres', ['BEGIN ISOLATION LEVEL SERIALIZABLE', 'SELECT 1'], true],
])('on %s after %j, the snapshot may be stale: %s', async (dialect, steps, expected) => {
  const { transaction } = await run(dialect, ...steps);
  expect(transaction.tracked.mayHaveStaleSnapshot?.()).toBe(expected);
  await transaction.end();
});
