import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { createConnection, type Connection } from 'mysql2/promise';
import { mysql, type MysqlOptions } from '../../../lib/backends/mysql/index.js';
import { wakeupNameOf } from '../../../lib/backends/mysql/wakeup-sql.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { MARIADB, MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { contendedBatch } from '../../support/backends/batches.js';
import { MysqlWakeupFixture } from '../../support/backends/mysql-wakeup-fixture.js';
import { busy, granted, listenTo, until } from '../../support/backends/redis-fixture.js';

const KEY = 'trial:key';

describe.each(MYSQL_FLAVORS)('direct handoff on $name', (world) => {
  let trial: MysqlWakeupFixture;
  let admin: Connection;
  beforeAll(async () => {
    trial = new MysqlWakeupFixture(await world.start());
  });
  beforeEach(async () => {
    admin = await createConnection(trial.server.url);
  });
  afterEach(async () => {
    admin.destroy();
    await trial.stopAll();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  /** Releases and claims again in one statement. */
  async function pass(backend: LockBackend, held: Grant, next: Claim): Promise<PendingClaim> {
    const [outcome, place] = await Promise.all([backend.release(held, 0, true), busy(backend, next)]);
    expect(outcome).toBe('released');
    return place;
  }

  async function grantOf(place: PendingClaim): Promise<Grant> {
    const answer = await place.retry();
    if (!isGrant(answer)) throw new Error('it is not free');
    return answer;
  }

  /** Ann has released the key and queued again; Bob now holds it. */
  async function round(terms: Partial<Claim> = {}, options: MysqlOptions = {}) {
    const [ann, bob] = [
      await trial.startWithoutPolling(undefined, mysql(trial.server.url, options)),
      await trial.startWithoutPolling(),
    ];
    const first = await granted(ann, trial.claimOf('ann'));
    const bobs = await busy(bob, trial.claimOf('bob'));
    const recipient = trial.claimOf('ann', { ttlMs: 20_000, ...terms });
    const beforeMs = trial.clock.now();
    const place = await pass(ann, first, recipient);
    const afterMs = trial.clock.now();
    const listener = listenTo(place);
    const held = await grantOf(bobs);
    await trial.asleep(1, [ann, recipient]);
    const passOn = (): Promise<PendingClaim> => pass(bob, held, trial.claimOf('bob'));
    const woken = (): Promise<void> => until(() => listener.hints > 0, 'the hint');
    const wake = async (): Promise<void> => {
      await trial.server.query(`KILL QUERY IS_USED_LOCK('${wakeupNameOf(recipient.owner)}')`);
      await woken();
    };
    return { ann, bob, heir: recipient, place, held, beforeMs, afterMs, passOn, woken, wake };
  }

  const holders = async (backend: LockBackend) => (await backend.inspect(KEY))?.holders;
  const giveTo = ({ owner }: Claim) =>
    admin.query('UPDATE interlock_lock SET owner = ?, fence = fence + 1 WHERE `key` = ?', [owner, KEY]);
  const blocked = (text: string): Promise<void> =>
    until(async () => {
      const found = `SELECT 1 FROM information_schema.processlist WHERE info LIKE '${text}%'`;
      return (await trial.server.query(found)).length > 0;
    }, 'that it is held up');

  it.each<MysqlOptions>([
    {},
    { rowsAsArray: true },
    { typeCast: false, nestTables: true },
    { nestTables: '_' },
  ])('delivers the grant with the wake-up and dates it from the queuing request (%j)', async (options) => {
    const { bob, heir: recipient, place, held, beforeMs, afterMs, passOn, woken } = await round({}, options);
    expect((await passOn()).busy).toEqual({ holder: recipient.owner, expiresInMs: 20_000, ahead: 0 });
    await woken();
    const grant = place.takeOver?.();
    expect(grant?.fence).toBeGreaterThan(held.fence);
    expect(grant?.sentAtMs).toBeGreaterThanOrEqual(beforeMs);
    expect(grant?.sentAtMs).toBeLessThanOrEqual(afterMs);
    expect(await bob.inspect(KEY)).toMatchObject({
      waiting: 1,
      holders: [{ owner: recipient.owner, fence: grant?.fence }],
    });
  });

  it.each(['the next claim', 'a batch'])(
    'issues a greater token although the clock is behind, in a release with %s',
    async (path) => {
      const { bob, heir, held, passOn } = await round();
      const ahead = held.fence + 3_600_000_000n;
      await admin.query(`UPDATE interlock_lock SET fence = ${ahead}`);
      await (path === 'a batch' ? contendedBatch(bob, [held]) : passOn());
      const [holder] = (await holders(bob)) ?? [];
      expect(holder?.owner).toBe(heir.owner);
      expect(holder?.fence).toBeGreaterThan(ahead);
    },
  );

  it.each([
    ['has another holder', `owner = 'other'`],
    ['is in its lockDelay', 'lease_until = 1'],
  ])('does not follow the late release of a key that %s', async (_, change) => {
    const { bob, held } = await round();
    await admin.query(`UPDATE interlock_lock SET ${change}`);
    const [outcome] = await Promise.all([bob.release(held, 0, true), busy(bob, trial.claimOf('bob'))]);
    expect(outcome).toBe('gone');
    expect(await holders(bob)).toMatchObject([{ fence: held.fence }]);
  });

  it('reaches a process that also waits for other keys', async () => {
    const { ann, bob, place, passOn, woken } = await round();
    await granted(bob, trial.claimOf('bob', { key: 'trial:other' }));
    listenTo(await busy(ann, trial.claimOf('ann', { key: 'trial:other' })));
    await passOn();
    await woken();
    expect(place.takeOver?.()).toMatchObject({ fence: (await holders(bob))?.[0]?.fence });
  });

  it('also follows a plain release, and clears the contention flag', async () => {
    const [ann, bob] = [await trial.startWithoutPolling(), await trial.startWithoutPolling()];
    const handedOff: boolean[] = [];
    for (const key of ['trial:1', 'trial:2', 'trial:3']) {
      const held = await granted(bob, trial.claimOf('bob', { key }));
      const recipient = trial.claimOf('ann', { key });
      const place = await busy(ann, recipient);
      const listener = listenTo(place);
      await trial.asleep(1, [ann, recipient]);
      await bob.release(held);
      await until(() => listener.hints > 0, 'the hint');
      const grant = place.takeOver?.();
      handedOff.push(grant !== undefined);
      expect((grant ?? (await grantOf(place))).fence).toBeGreaterThan(held.fence);
      await nextTurn();
    }
    // The first release expects no waiters.
    expect(handedOff).toEqual([false, true, true]);
    expect(await trial.server.query('SELECT SUM(crowded) + 0e0 AS crowded FROM interlock_lock')).toEqual([
      { crowded: 0 },
    ]);
  });

  it('wakes the next waiter when a handed-off lock is released', async () => {
    const [ann, bob, eve] = [
      await trial.startWithoutPolling(),
      await trial.startWithoutPolling(),
      await trial.startWithoutPolling(),
    ];
    const held = await granted(bob, trial.claimOf('bob'));
    const [anns, eves] = [trial.claimOf('ann'), trial.claimOf('eve')];
    const place = await busy(ann, anns);
    const listeners = [listenTo(place), listenTo(await busy(eve, eves))];
    await trial.asleep(2, [ann, anns], [eve, eves]);
    await pass(bob, held, trial.claimOf('bob'));
    await until(() => listeners[0]?.hints === 1, 'her hint');
    const grant = place.takeOver?.();
    if (!grant) throw new Error('it has not come along');
    await ann.release(grant);
    await until(() => listeners[1]?.hints === 1, 'the next hint');
  });

  it('resumes sleeping before the response to the request that queues again', async () => {
    const { ann, place, passOn, woken } = await round();
    await passOn();
    await woken();
    const held = await grantOf(place);
    await trial.asleep(0);
    await pass(ann, held, trial.claimOf('ann'));
    // No listener is registered for that entry.
    await trial.asleep(1);
  });

  it('grants nothing to a waiter that is woken while another owner holds the lock', async () => {
    const { place, wake } = await round();
    await wake();
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('requires another claim from a waiter that has retried, which returns the same fencing token', async () => {
    const { bob, place, passOn, woken } = await round();
    expect(await place.retry()).toBe(place);
    await passOn();
    await woken();
    const handed = await holders(bob);
    expect(place.takeOver?.()).toBeUndefined();
    expect(handed).toMatchObject([{ fence: (await grantOf(place)).fence }]);
  });

  it('gives a greater token to a waiter whose handed-off lease has expired', async () => {
    const { ann, bob, heir, passOn } = await round();
    await passOn();
    const [missed] = (await holders(bob)) ?? [];
    await admin.query('UPDATE interlock_lock SET lease_until = 1, closed_until = 1');
    await admin.query('DELETE FROM interlock_waiter');
    expect((await granted(ann, heir)).fence).toBeGreaterThan(missed!.fence);
  });

  it('frees the lock when its recipient abandons the claim', async () => {
    const { ann, heir: recipient, passOn } = await round();
    const next = await passOn();
    await ann.abandon(recipient);
    await grantOf(next);
  });

  it.each<Partial<Claim>>([{ firm: true }, { ttlMs: 900 }])(
    'is skipped for a claim with %j',
    async (terms) => {
      const { bob, place, passOn, woken } = await round(terms);
      await passOn();
      await woken();
      expect(await holders(bob)).toEqual([]);
      await grantOf(place);
    },
  );

  it('is skipped for a process that has stopped', async () => {
    const { ann, bob, heir: recipient, passOn } = await round();
    await ann.stop();
    await until(async () => {
      await bob.heartbeatWaiters?.([recipient]);
      const [row] = await trial.server.query(
        `SELECT IS_FREE_LOCK('${wakeupNameOf(recipient.owner)}') AS free`,
      );
      return Number(row?.['free']) === 1;
    }, 'the end of her session');
    await passOn();
    expect(await bob.inspect(KEY)).toMatchObject({ holders: [], waiting: 2 });
  });

  it('is skipped for a waiter that leaves while the release waits for the row', async () => {
    const { bob, heir: recipient, held } = await round();
    await admin.query('START TRANSACTION');
    await admin.query('SELECT 1 FROM interlock_lock WHERE `key` = ? FOR UPDATE', [KEY]);
    const next = trial.claimOf('bob');
    const passing = Promise.all([bob.release(held, 0, true), bob.claim(next)]);
    await blocked('UPDATE `interlock_lock`%SET released');
    await admin.query('DELETE FROM interlock_waiter WHERE owner = ?', [recipient.owner]);
    await admin.query('COMMIT');
    await passing;
    expect(await holders(bob)).toMatchObject([{ owner: next.owner }]);
  });

  it('does not let a semaphore claim overtake the queued recipient', async () => {
    const { bob, held } = await round();
    await bob.release(held);
    await busy(bob, trial.claimOf('bob', { mode: 'permits', of: 5 }));
  });

  it('is not requested by an empty channel under EMPTY_STRING_IS_NULL', async () => {
    await round();
    await admin.query(`CALL interlock_claim_v11(?, 'eve', 'p', 2, 5, 2000, 0, 1, NULL)`, [KEY]);
    expect(await trial.server.query(`SELECT take FROM interlock_waiter WHERE owner = 'eve'`)).toEqual([
      { take: 2 },
    ]);
  });

  it('ignores a grant that is still being committed', async () => {
    const { heir: recipient, place, wake } = await round();
    await admin.query('DO GET_LOCK(?, 0)', [`interlock-commit:${recipient.owner}`]);
    await giveTo(recipient);
    await wake();
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('ignores an uncommitted grant when the server defaults to READ UNCOMMITTED', async () => {
    await admin.query('SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED');
    try {
      const { heir: recipient, place, wake } = await round();
      await admin.query('START TRANSACTION');
      await giveTo(recipient);
      await wake();
      expect(place.takeOver?.()).toBeUndefined();
    } finally {
      await admin.query('ROLLBACK');
      await admin.query('SET GLOBAL TRANSACTION ISOLATION LEVEL REPEATABLE READ');
    }
  });

  // MySQL has no statement that blocks only commits.
  if (world === MARIADB) {
    it('holds its named lock for the duration of the commit', async () => {
      const { heir: recipient, passOn } = await round();
      const mark = () =>
        trial.server.query(`SELECT IS_FREE_LOCK('interlock-commit:${recipient.owner}') AS free`);
      for (const stage of ['START', 'BLOCK_COMMIT']) await admin.query(`BACKUP STAGE ${stage}`);
      const passing = passOn();
      await blocked('COMMIT');
      expect(await mark()).toEqual([{ free: 0 }]);
      await admin.query('BACKUP STAGE END');
      await passing;
      expect(await mark()).toEqual([{ free: 1 }]);
    });
  }
});
