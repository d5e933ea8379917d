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

  const timeout = { message: 'Query read timeout' };
  const unique = { code: '23505' };
  test.each<[string, Dialect, Step[], string]>([
    ['a second BEGIN', 'mysql', ['BEGIN', 'ROLLBACK'], 'unknown'],
    ['a schema change', 'postgres', ['TRUNCATE log', 'ROLLBACK'], 'rolled-back'],
    ['a caught error', 'mysql', [['INSERT', { sqlState: '23000' }], 'COMMIT'], 'committed'],
    ['an unusual error', 'postgres', [['INSERT', { routine: 'exec_stmt_raise' }], 'COMMIT'], 'rolled-back'],
    ['a statement that the driver gave up', 'mysql', [['INSERT', timeout], 'COMMIT'], 'unknown'],
    ['a failed rollback', 'postgres', [['ROLLBACK', { code: 'EPIPE' }]], 'rolled-back'],
    ['a commit behind another statement', 'postgres', ['SELECT 1; COMMIT'], 'committed'],
    ['a commit before another statement', 'mysql', ['COMMIT; SELECT 1', 'ROLLBACK'], 'unknown'],
    ['a commit before a failed statement', 'mysql', [['COMMIT; SELECT 1', unique], 'ROLLBACK'], 'unknown'],
    ['a failed text that ends in a commit', 'mysql', [['SELECT 1; COMMIT', unique], 'COMMIT'], 'unknown'],
    ['a chained commit', 'postgres', ['COMMIT AND CHAIN', 'COMMIT'], 'unknown'],
    ['a chained commit', 'mysql', ['COMMIT AND CHAIN', 'COMMIT'], 'committed'],
    ['a chained rollback', 'mysql', ['ROLLBACK AND CHAIN', 'COMMIT'], 'unknown'],
    ['a prepared transaction', 'postgres', ["PREPARE TRANSACTION 'a'", 'COMMIT'], 'unknown'],
    ['END', 'postgres', ['END'], 'committed'],
    ['a conditional commit', 'mysql', ['IF @a THEN COMMIT; END IF', 'ROLLBACK'], 'unknown'],
    [
      'a failed conditional rollback',
      'mysql',
      [['IF @a THEN ROLLBACK; END IF', unique], 'COMMIT'],
      'unknown',
    ],
    ['an executable comment', 'mysql', ['/*!80000 ROLLBACK */', 'COMMIT'], 'unknown'],
    [
      'a function body',
      'postgres',
      ['CREATE FUNCTION f() BEGIN ATOMIC SELECT 1; END', 'ROLLBACK'],
      'rolled-back',
    ],
    ['a commit in a comment', 'postgres', ['SELECT 1 /* /* */ ; COMMIT */', 'ROLLBACK'], 'rolled-back'],
    ['a commit in dollar quotes', 'postgres', ['SELECT $a$; COMMIT; $a$', 'ROLLBACK'], 'rolled-back'],
    ['a commit behind an escaped quote', 'mysql', ["SELECT '\\'; COMMIT; '", 'ROLLBACK'], 'rolled-back'],
    ['a quote that does not end', 'mysql', ["SELECT '; COMMIT", 'ROLLBACK'], 'unknown'],
    ['a rollback to an unknown savepoint', 'mysql', ['ROLLBACK TO a', 'COMMIT'], 'unknown'],
  ])('after a single write and %s on %s', async (_, dialect, steps, expected) => {
    expect((await run(dialect, 'UPDATE', ...steps)).outcomes).toEqual([expected]);
  });

  test.each<[string, Dialect, Step[], string]>([
    ['an older name', 'postgres', ['SAVEPOINT b', 'ROLLBACK TO a'], 'rolled-back'],
    [
      'a name whose newer use was released',
      'postgres',
      ['SAVEPOINT a', 'RELEASE a', 'ROLLBACK TO a'],
      'rolled-back',
    ],
    [
      'a name that differs from a quoted one in case',
      'postgres',
      ['SAVEPOINT "A"', 'ROLLBACK TO a'],
      'rolled-back',
    ],
    ['a name with an accent', 'mysql', ['ROLLBACK TO `Á`'], 'rolled-back'],
    ['a name that a placeholder may hide', 'mysql', ['SAVEPOINT ?', 'ROLLBACK TO a'], 'unknown'],
  ])('follows a rollback to %s on %s', async (_, dialect, steps, expected) => {
    expect((await run(dialect, 'SAVEPOINT a', 'UPDATE', ...steps, 'COMMIT')).outcomes).toEqual([expected]);
  });

  test('is rolled back when the connection fails, whose error stays unhandled', async () => {
    const { transaction, outcomes } = await run('postgres', 'UPDATE');
    const connection = new EventEmitter();
    transaction.endWith(connection);
    expect(() => connection.emit('error', new Error('reset'))).toThrow('reset');
    expect(transaction.tracked.outcome).toBe('rolled-back');
    await transaction.end();
    expect([outcomes, connection.eventNames()]).toEqual([['rolled-back'], []]);
  });
});

test.each<[Dialect, string[], boolean]>([
  ['mysql', ['BEGIN', 'SET @tenant = 1', 'SAVEPOINT a'], false],
  ['mysql', ['BEGIN', 'SELECT n FROM stock'], true],
  ['mysql', ['START TRANSACTION WITH CONSISTENT SNAPSHOT'], true],
  ['mysql', ['SET TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'BEGIN', 'SELECT n FROM stock'], false],
  ['postgres', ['BEGIN', 'SELECT 1'], false],
  ['postgres', ['BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1'], true],
  ['postgres', ['BEGIN ISOLATION LEVEL SERIALIZABLE', 'SELECT 1'], false],
])('on %s after %j, a stale read goes unnoticed: %s', async (dialect, steps, expected) => {
  const { transaction } = await run(dialect, ...steps);
  expect(transaction.tracked.mayHaveStaleSnapshot?.()).toBe(expected);
  await transaction.end();
});
