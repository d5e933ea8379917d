import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createConnection, type Connection, type RowDataPacket } from 'mysql2/promise';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';

const NOW_S = 1_900_000_000;
const NOW = NOW_S * 1_000_000;
const [PAST, SOON] = [NOW - 5_000_000, NOW + 5_000_000];

/** The columns owner, lease_until, closed_until, lingers and fence. */
const LOCKS = {
  open: [null, 0, 0, 0, 1],
  released: ['holder', 0, 0, 0, 1],
  'released, with a fence ahead of the clock': ['holder', 0, 0, 0, SOON],
  held: ['holder', SOON, SOON, 0, 1],
  'held by another owner': ['other', SOON, SOON, 0, 1],
  'handed to the claimant': ['me', SOON, SOON, 0, 1],
  'lingering for the claimant': ['me', SOON, SOON, 1, 1],
  'handed to the claimant, and expired': ['me', PAST, PAST, 0, 1],
  lingering: ['holder', SOON, SOON, 1, 1],
  'in its delay': ['holder', PAST, SOON, 0, 1],
  expired: ['holder', PAST, PAST, 0, 1],
  shared: [null, 0, 0, 0, 1],
};
/** Wait queues in FIFO order; expired waiters are in capitals. */
const QUEUES = [[], ['me'], ['me', 'a'], ['a', 'me'], ['z', 'a'], ['A', 'me'], ['ME', 'a'], ['A']];

describe.each(MYSQL_FLAVORS)('the optimized handoff procedures on $name', ({ start }) => {
  let trial: MysqlFixture;
  let session: Connection;
  let keys = 0;
  beforeAll(async () => {
    trial = new MysqlFixture(await start());
    await trial.connect();
    session = await createConnection({ uri: trial.server.url, multipleStatements: true });
    await session.query(`SET timestamp = ${NOW_S}`);
  });
  afterAll(async () => {
    await session.end();
    await trial.close();
  });

  /** Returns a procedure's reply and the rows that it leaves, starting from the given state. */
  async function outcomeOf(call: string, lock: keyof typeof LOCKS, waiters: string[], gone: string) {
    const key = `trial:${++keys}`;
    const insert = (into: string, ...row: unknown[]) =>
      session.format(`INSERT INTO interlock_${into} VALUES (?)`, [[key, ...row]]);
    const statements = [
      insert(
        'lock (`key`, owner, lease_until, closed_until, lingers, fence, crowded, released)',
        ...LOCKS[lock],
        1,
        lock === 'held' ? null : 'holder',
      ),
      ...waiters.map((one) =>
        insert('waiter', one.toLowerCase(), null, 'e', 1, 1, /[A-Z]/.test(one) ? PAST : NOW),
      ),
      ...(lock === 'shared' ? [insert('holder', 'reader', 's', 1, 0, 1, SOON, SOON, 0)] : []),
      ...(gone ? [insert('gone', gone, SOON)] : []),
      `SET @key = '${key}'`,
      `CALL interlock_${call}`,
      'SELECT IF(closed_until, owner, NULL) AS owner, fence, lease_until, closed_until, lingers, released, crowded FROM interlock_lock WHERE `key` = @key',
      'SELECT owner, mode, seen_at FROM interlock_waiter WHERE `key` = @key ORDER BY ticket',
    ];
    const [sets] = await session.query<RowDataPacket[][]>(statements.join(';'));
    return { line: waiters, gone, call: call.split('(')[1], sets: sets.filter((set) => Array.isArray(set)) };
  }

  it.each(Object.keys(LOCKS) as (keyof typeof LOCKS)[])(
    'leave_v11 releases a key that is %s only for its holder, and keeps the wait queue',
    async (lock) => {
      const waiters = ['A', 'z'];
      const [, [row] = [], entries] = (await outcomeOf(`leave_v11(@key, 'nobody')`, lock, waiters, '')).sets;
      const [, lease_until, closed_until] = LOCKS[lock];
      expect(row).toMatchObject({ lease_until, closed_until });
      const opened = { ...row, owner: null, lease_until: 0, closed_until: 0, released: 'holder' };
      expect((await outcomeOf(`leave_v11(@key, 'holder')`, lock, waiters, '')).sets).toEqual(
        lock === 'held' ? [[{ reply: '1' }], [opened], entries] : [[{ reply: '' }], [row], entries],
      );
    },
  );

  it.each(Object.keys(LOCKS) as (keyof typeof LOCKS)[])(
    'batch_v11 claims a key that is %s as claim_v11 does, or leaves an unusual case unchanged',
    async (lock) => {
      for (const waiters of QUEUES)
        for (const [gone, queue] of [
          ['', 1],
          ['', 0],
          ['late', 1],
          ['me', 1],
        ] as const) {
          // An abandoned owner has neither a queue entry nor a grant.
          if (gone === 'me' && (/me/i.test(waiters.join()) || lock === 'handed to the claimant')) continue;
          const setsOf = async (call: string) => (await outcomeOf(call, lock, waiters, gone)).sets;
          const entry = `JSON_ARRAY(JSON_ARRAY(@key, 'me', 2000, ${queue}, ''))`;
          const [reply, ...rows] = await setsOf(`batch_v11(${entry}, 300, 1)`);
          const isUnusual = gone === 'me' || lock === 'shared' || /[A-Z]/.test(waiters.join());
          // An empty batch shows the rows unchanged.
          const expected =
            isUnusual && reply?.[0]?.['reply'] === '-'
              ? [reply, ...(await setsOf(`batch_v11('[]', 0, 1)`)).slice(1)]
              : await setsOf(`claim_v11(@key, 'me', 'e', 1, 1, 2000, 300, ${queue}, '')`);
          expect([waiters, gone, queue, reply, ...rows]).toEqual([waiters, gone, queue, ...expected]);
        }
    },
  );

  it.each(Object.keys(LOCKS) as (keyof typeof LOCKS)[])(
    'batch_v11 releases a key that is %s as leave_v11 does, or leaves it unchanged',
    async (lock) => {
      for (const waiters of [[], ['z', 'a'], ['A', 'z']]) {
        const setsOf = async (call: string) => (await outcomeOf(call, lock, waiters, '')).sets;
        const applies = lock === 'held' && !waiters.includes('A');
        const [, ...rows] = await setsOf(`leave_v11(@key, '${applies ? 'holder' : 'nobody'}')`);
        expect(await setsOf(`batch_v11(JSON_ARRAY(JSON_ARRAY(@key, 'holder', 0, 0, '')), 0, 1)`)).toEqual([
          [{ reply: applies ? '1' : '-' }],
          ...rows,
        ]);
      }
    },
  );

  describe.each([
    ['enter_v11(', 'claim_v11('],
    ["rejoin_v11('holder', ", "pass_v11('holder', "],
  ])('%s…) is equivalent to %s…)', (short, long) => {
    it.each(Object.keys(LOCKS) as (keyof typeof LOCKS)[])(
      'for a key that is %s, with any waiters and tombstones',
      async (lock) => {
        for (const waiters of QUEUES) {
          // An abandoned owner has neither a queue entry nor a grant.
          const tombstones =
            /me/i.test(waiters.join()) || lock === 'handed to the claimant' ? ['', 'late'] : ['', 'me'];
          const cases = [
            ...tombstones.map((gone) => [gone, 'e', 1] as const),
            ['', 's', 1] as const,
            ['', 'e', 0] as const,
          ];
          for (const [gone, mode, queue] of cases) {
            const terms = `@key, 'me', '${mode}', 1, 1, 2000, 300, ${queue}, '')`;
            expect(await outcomeOf(short + terms, lock, waiters, gone)).toEqual(
              await outcomeOf(long + terms, lock, waiters, gone),
            );
          }
        }
      },
    );
  });
});
