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
  type Place,
} from '../../../lib/spi/lock-backend.js';
import { MARIADB, MYSQL_WORLDS } from '../../support/servers/mysql-by-url.js';
import { SleepersTrial } from '../../support/backends/mysql-sleepers.js';
import { busy, granted, listenTo, until } from '../../support/backends/redis-trial.js';

const KEY = 'trial:key';

describe.each(MYSQL_WORLDS)('a key that is handed to the next process on $name', (world) => {
  let trial: SleepersTrial;
  let byHand: Connection;
  beforeAll(async () => {
    trial = new SleepersTrial(await world.start());
  });
  beforeEach(async () => {
    byHand = await createConnection(trial.server.url);
  });
  afterEach(async () => {
    byHand.destroy();
    await trial.stopAll();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  /** In one step with the next claim of that process. */
  async function pass(backend: LockBackend, held: Grant, next: Claim): Promise<Place> {
    const [outcome, place] = await Promise.all([backend.release(held, 0, true), busy(backend, next)]);
    expect(outcome).toBe('released');
    return place;
  }

  async function grantOf(place: Place): Promise<Grant> {
    const answer = await place.retry();
    if (!isGrant(answer)) throw new Error('it is not free');
    return answer;
  }

  /** Ann had the key and waits for it again, Bob has it now. */
  async function round(terms: Partial<Claim> = {}, options: MysqlOptions = {}) {
    const [ann, bob] = [await trial.quiet(undefined, mysql(trial.server.url, options)), await trial.quiet()];
    const first = await granted(ann, trial.claimOf('ann'));
    const bobs = await busy(bob, trial.claimOf('bob'));
    const heir = trial.claimOf('ann', { ttlMs: 20_000, ...terms });
    const beforeMs = trial.clock.now();
    const place = await pass(ann, first, heir);
    const afterMs = trial.clock.now();
    const ear = listenTo(place);
    const held = await grantOf(bobs);
    await trial.asleep(1, [ann, heir]);
    const passOn = (): Promise<Place> => pass(bob, held, trial.claimOf('bob'));
    const woken = (): Promise<void> => until(() => ear.hints > 0, 'the hint');
    const wake = async (): Promise<void> => {
      await trial.server.query(`KILL QUERY IS_USED_LOCK('${wakeupNameOf(heir.owner)}')`);
      await woken();
    };
    return { ann, bob, heir, place, held, beforeMs, afterMs, passOn, woken, wake };
  }

  const holders = async (backend: LockBackend) => (await backend.inspect(KEY))?.holders;
  const giveTo = ({ owner }: Claim) =>
    byHand.query('UPDATE interlock_lock SET owner = ?, fence = fence + 1 WHERE `key` = ?', [owner, KEY]);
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
  ])(
    'comes with the end of the sleep, and counts from the request that took the place (%j)',
    async (options) => {
      const { bob, heir, place, held, beforeMs, afterMs, passOn, woken } = await round({}, options);
      expect((await passOn()).busy).toEqual({ holder: heir.owner, expiresInMs: 20_000, ahead: 0 });
      await woken();
      const grant = place.takeOver?.();
      expect(grant?.fence).toBeGreaterThan(held.fence);
      expect(grant?.sentAtMs).toBeGreaterThanOrEqual(beforeMs);
      expect(grant?.sentAtMs).toBeLessThanOrEqual(afterMs);
      expect(await bob.inspect(KEY)).toMatchObject({
        waiting: 1,
        holders: [{ owner: heir.owner, fence: grant?.fence }],
      });
    },
  );

  it('comes so to a process that waits for other keys as well', async () => {
    const { ann, bob, place, passOn, woken } = await round();
    await granted(bob, trial.claimOf('bob', { key: 'trial:other' }));
    listenTo(await busy(ann, trial.claimOf('ann', { key: 'trial:other' })));
    await passOn();
    await woken();
    expect(place.takeOver?.()).toMatchObject({ fence: (await holders(bob))?.[0]?.fence });
  });

  it('comes so with a plain release too, key after key, and is no longer waited for then', async () => {
    const [ann, bob] = [await trial.quiet(), await trial.quiet()];
    const cameAlong: boolean[] = [];
    for (const key of ['trial:1', 'trial:2', 'trial:3']) {
      const held = await granted(bob, trial.claimOf('bob', { key }));
      const heir = trial.claimOf('ann', { key });
      const place = await busy(ann, heir);
      const ear = listenTo(place);
      await trial.asleep(1, [ann, heir]);
      await bob.release(held);
      await until(() => ear.hints > 0, 'the hint');
      const grant = place.takeOver?.();
      cameAlong.push(grant !== undefined);
      expect((grant ?? (await grantOf(place))).fence).toBeGreaterThan(held.fence);
      await nextTurn();
    }
    // the first release does not expect anybody
    expect(cameAlong).toEqual([false, true, true]);
    expect(await trial.server.query('SELECT SUM(crowded) + 0e0 AS crowded FROM interlock_lock')).toEqual([
      { crowded: 0 },
    ]);
  });

  it('wakes the next one when it is given back by a process that never asked for it a second time', async () => {
    const [ann, bob, eve] = [await trial.quiet(), await trial.quiet(), await trial.quiet()];
    const held = await granted(bob, trial.claimOf('bob'));
    const [anns, eves] = [trial.claimOf('ann'), trial.claimOf('eve')];
    const place = await busy(ann, anns);
    const ears = [listenTo(place), listenTo(await busy(eve, eves))];
    await trial.asleep(2, [ann, anns], [eve, eves]);
    await pass(bob, held, trial.claimOf('bob'));
    await until(() => ears[0]?.hints === 1, 'her hint');
    const grant = place.takeOver?.();
    if (!grant) throw new Error('it has not come along');
    await ann.release(grant);
    await until(() => ears[1]?.hints === 1, 'the next hint');
  });

  it('is slept for again before the step is answered in which its holder takes the next place', async () => {
    const { ann, place, passOn, woken } = await round();
    await passOn();
    await woken();
    const held = await grantOf(place);
    await trial.asleep(0);
    await pass(ann, held, trial.claimOf('ann'));
    // nobody listens for that place
    await trial.asleep(1);
  });

  it('is not taken for his own by somebody who is woken while another one has it', async () => {
    const { place, wake } = await round();
    await wake();
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('is asked for by somebody who has asked a second time, and has the same fence then', async () => {
    const { bob, place, passOn, woken } = await round();
    expect(await place.retry()).toBe(place);
    await passOn();
    await woken();
    const handed = await holders(bob);
    expect(place.takeOver?.()).toBeUndefined();
    expect(handed).toMatchObject([{ fence: (await grantOf(place)).fence }]);
  });

  it('is free again when the one who was given it gives up', async () => {
    const { ann, heir, passOn } = await round();
    const next = await passOn();
    await ann.abandon(heir);
    await grantOf(next);
  });

  it.each<Partial<Claim>>([{ firm: true }, { ttlMs: 900 }])(
    'is left for him to take whose lease is %j',
    async (terms) => {
      const { bob, place, passOn, woken } = await round(terms);
      await passOn();
      await woken();
      expect(await holders(bob)).toEqual([]);
      await grantOf(place);
    },
  );

  it('is not given to a process that is gone', async () => {
    const { ann, bob, heir, passOn } = await round();
    await ann.stop();
    await until(async () => {
      await bob.stay?.([heir]);
      const [row] = await trial.server.query(`SELECT IS_FREE_LOCK('${wakeupNameOf(heir.owner)}') AS free`);
      return Number(row?.['free']) === 1;
    }, 'the end of her session');
    await passOn();
    expect(await bob.inspect(KEY)).toMatchObject({ holders: [], waiting: 2 });
  });

  it('is not given to somebody who leaves while the step waits for its row', async () => {
    const { bob, heir, held } = await round();
    await byHand.query('START TRANSACTION');
    await byHand.query('SELECT 1 FROM interlock_lock WHERE `key` = ? FOR UPDATE', [KEY]);
    const next = trial.claimOf('bob');
    const passing = Promise.all([bob.release(held, 0, true), bob.claim(next)]);
    await blocked('UPDATE `interlock_lock` SET released');
    await byHand.query('DELETE FROM interlock_waiter WHERE owner = ?', [heir.owner]);
    await byHand.query('COMMIT');
    await passing;
    expect(await holders(bob)).toMatchObject([{ owner: next.owner }]);
  });

  it('lets no permit past the place of an heir', async () => {
    const { bob, held } = await round();
    await bob.release(held);
    await busy(bob, trial.claimOf('bob', { mode: 'permits', of: 5 }));
  });

  it("takes nobody for an heir whose session makes NULL of '' (EMPTY_STRING_IS_NULL)", async () => {
    await round();
    await byHand.query(`CALL interlock_claim_v7(?, 'eve', 'p', 2, 5, 2000, 0, 1, NULL)`, [KEY]);
    expect(await trial.server.query(`SELECT take FROM interlock_waiter WHERE owner = 'eve'`)).toEqual([
      { take: 2 },
    ]);
  });

  it('is not taken from a row that is still being committed', async () => {
    const { heir, place, wake } = await round();
    await byHand.query('DO GET_LOCK(?, 0)', [`interlock-commit:${heir.owner}`]);
    await giveTo(heir);
    await wake();
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('is not taken from an open transaction, on a server that shows those by default', async () => {
    await byHand.query('SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED');
    try {
      const { heir, place, wake } = await round();
      await byHand.query('START TRANSACTION');
      await giveTo(heir);
      await wake();
      expect(place.takeOver?.()).toBeUndefined();
    } finally {
      await byHand.query('ROLLBACK');
      await byHand.query('SET GLOBAL TRANSACTION ISOLATION LEVEL REPEATABLE READ');
    }
  });

  // MySQL has no statement that holds up commits alone
  if (world === MARIADB) {
    it('is marked as being committed for as long as that takes', async () => {
      const { heir, passOn } = await round();
      const mark = () => trial.server.query(`SELECT IS_FREE_LOCK('interlock-commit:${heir.owner}') AS free`);
      for (const stage of ['START', 'BLOCK_COMMIT']) await byHand.query(`BACKUP STAGE ${stage}`);
      const passing = passOn();
      await blocked('COMMIT');
      expect(await mark()).toEqual([{ free: 0 }]);
      await byHand.query('BACKUP STAGE END');
      await passing;
      expect(await mark()).toEqual([{ free: 1 }]);
    });
  }
});
