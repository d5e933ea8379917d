import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { createConnection, type Connection } from 'mysql2/promise';
import { mysql } from '../../lib/backends/mysql/index.js';
import { isGrant, type Claim, type LockBackend } from '../../lib/seam/lock-backend.js';
import { SystemClock, type Timer } from '../../lib/seam/clock.js';
import { MARIADB, MYSQL_WORLDS } from '../support/mysql-by-url.js';
import { MysqlTrial } from '../support/mysql-trial.js';
import { busy, granted, listenTo, until, waitFor } from '../support/redis-trial.js';

/** Nobody asks by himself here: that is what timers in the background are for. */
class WithoutQuestions extends SystemClock {
  override setTimer(callback: () => void, delayMs: number, background = false): Timer {
    return background ? { clear: () => undefined } : super.setTimer(callback, delayMs);
  }
}

describe.each(MYSQL_WORLDS)('those who wait for a lock in $name', ({ start }) => {
  let trial: MysqlTrial;
  const others: Connection[] = [];
  let owners = 0;
  beforeAll(async () => {
    trial = new MysqlTrial(await start());
  });
  afterEach(async () => {
    await trial.stopAll();
    for (const one of others.splice(0)) one.destroy();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  /** Of a lock service of its own. */
  const claim = (service: string, given: Partial<Claim> = {}): Claim =>
    trial.claim({ owner: `trial~${service}-${++owners}`, queue: true, ...given });

  /** A process that does not ask for its turn. */
  const quiet = async (backend: LockBackend = mysql(trial.server.url)): Promise<LockBackend> => {
    await backend.start({
      clock: new WithoutQuestions(),
      identity: 'trial',
      doubt: () => undefined,
      report: () => undefined,
    });
    return backend;
  };

  const sleepers = async (): Promise<number[]> => {
    const rows = await trial.server.query(
      `SELECT id AS id FROM information_schema.processlist WHERE info LIKE '%WHERE GET_LOCK(%until a lock comes free%' AND id <> CONNECTION_ID()`,
    );
    return rows.map(({ id }) => Number(id));
  };
  /** Until so many sleep; those who wait show life meanwhile, as the core would. */
  const asleep = (many: number, ...waiting: readonly [LockBackend, Claim][]): Promise<void> =>
    until(async () => {
      for (const [backend, one] of waiting) await backend.stay?.([one]);
      return (await sleepers()).length === many;
    }, `${many} who sleep`);

  it('are woken when it is given back, and need not ask before', async () => {
    const { backend: holder } = await trial.connect();
    const waiter = await quiet();
    try {
      for (let time = 0; time < 3; time++) {
        const held = await granted(holder, claim('holder'));
        const waiting = claim('waiter');
        const place = await busy(waiter, waiting);
        const ear = listenTo(place);
        await asleep(1, [waiter, waiting]);
        expect(await holder.release(held)).toBe('released');
        await until(() => ear.hints === 1, 'the hint');
        const next = await place.retry();
        if (!isGrant(next)) throw new Error('it is not free');
        await waiter.release(next);
      }
    } finally {
      await waiter.stop();
    }
  });

  it('are woken by the call that gives it back, for as long as each release finds somebody waiting', async () => {
    const [holder, waiter] = [await quiet(), await quiet()];
    const count = async (name: string): Promise<number> => {
      const [row] = await trial.server.query(`SHOW GLOBAL STATUS LIKE '${name}'`);
      return Number(row?.['Value']);
    };
    const plainUpdates: number[] = [];
    try {
      for (const [nth, isWaitedFor] of [true, true, true, false, false, true, true].entries()) {
        const key = `trial:${nth}`;
        const held = await granted(holder, claim('holder', { key }));
        const waiting = claim('waiter', { key });
        const place = isWaitedFor ? await busy(waiter, waiting) : undefined;
        const ear = place && listenTo(place);
        if (place) await asleep(1, [waiter, waiting]);
        const before = await count('Com_stmt_execute');
        expect(await holder.release(held)).toBe('released');
        plainUpdates.push((await count('Com_stmt_execute')) - before);
        if (ear) await until(() => ear.hints === 1, 'the hint');
        if (place) expect(isGrant(await place.retry())).toBe(true);
      }
      expect(plainUpdates).toEqual([1, 0, 0, 0, 1, 1, 0]);
    } finally {
      await Promise.all([holder.stop(), waiter.stop()]);
    }
  });

  it('sleep again by themselves when the one who was woken does not ask', async () => {
    const [holder, waiter] = [await quiet(), await quiet()];
    try {
      const held = await granted(holder, claim('holder'));
      const waiting = claim('waiter');
      const ear = listenTo(await busy(waiter, waiting));
      await asleep(1, [waiter, waiting]);
      await holder.release(held);
      await until(() => ear.hints === 1, 'the hint');
      await asleep(1, [waiter, waiting]);
      expect(ear.hints).toBe(1);
    } finally {
      await Promise.all([holder.stop(), waiter.stop()]);
    }
  });

  it('are woken when it is given back in one step with the next claim of its holder', async () => {
    const [holder, waiter] = [await quiet(), await quiet()];
    try {
      const held = await granted(holder, claim('holder'));
      const waiting = claim('waiter');
      const place = await busy(waiter, waiting);
      const ear = listenTo(place);
      await asleep(1, [waiter, waiting]);
      await Promise.all([holder.release(held, 0, true), busy(holder, claim('holder'))]);
      await until(() => ear.hints > 0, 'the hint');
      expect(isGrant(await place.retry())).toBe(true);
    } finally {
      await Promise.all([holder.stop(), waiter.stop()]);
    }
  });

  it('are woken one at a time, in their order', async () => {
    const { backend: holder } = await trial.connect();
    const waiters = await Promise.all([quiet(), quiet()]);
    try {
      const held = await granted(holder, claim('holder'));
      const ears: { readonly hints: number }[] = [];
      const waiting: [LockBackend, Claim][] = [];
      for (const [nth, waiter] of waiters.entries()) {
        const one = claim(`waiter${nth}`);
        ears.push(listenTo(await busy(waiter, one)));
        waiting.push([waiter, one]);
      }
      await asleep(2, ...waiting);
      await holder.release(held);
      await until(() => ears[0]?.hints === 1, 'the first');
      expect(ears[1]?.hints).toBe(0);
    } finally {
      await Promise.all(waiters.map((waiter) => waiter.stop()));
    }
  });

  it('never have a query of somebody else ended', async () => {
    const { backend: holder } = await trial.connect();
    const { backend: waiter } = await trial.connect();
    const theirs = Array.from({ length: 12 }, async (_, nth) => {
      const connection = await createConnection(trial.server.url);
      others.push(connection);
      // some look like ours
      const [rows] = await connection.query(
        `SELECT SLEEP(1.5) AS ended /* ${nth % 2 ? 'interlock' : 'report'} */`,
      );
      return rows;
    });
    let handOffs = 0;
    const endMs = performance.now() + 1_000;
    while (performance.now() < endMs) {
      const held = await granted(holder, claim('holder'));
      const next = waitFor(waiter, claim('waiter'));
      await sleep(5);
      await holder.release(held);
      await waiter.release(await next);
      handOffs++;
    }
    expect(handOffs).toBeGreaterThan(5);
    for (const rows of await Promise.all(theirs)) expect(rows).toEqual([{ ended: 0 }]);
  });

  it('keep a connection more only for as long as somebody waits', async () => {
    const { backend: holder } = await trial.connect();
    const { backend: waiter } = await trial.connect();
    const held = await granted(holder, claim('holder'));
    expect(await sleepers()).toEqual([]);
    const waiting = claim('waiter');
    const place = await busy(waiter, waiting);
    listenTo(place);
    await asleep(1, [waiter, waiting]);
    const [session] = await sleepers();
    place.leave?.();
    await holder.release(held);
    await until(
      async () =>
        (await trial.server.query(`SELECT 1 FROM information_schema.processlist WHERE id = ${session}`))
          .length === 0,
      'its end',
    );
    await waiter.stop();
  });

  it('leave no session behind when they stop', async () => {
    const { backend: holder } = await trial.connect();
    const waiter = await quiet();
    await granted(holder, claim('holder'));
    listenTo(await busy(waiter, claim('waiter')));
    await asleep(1);
    const [session] = await sleepers();
    await waiter.stop();
    expect(
      await trial.server.query(
        `SELECT info FROM information_schema.processlist WHERE id = ${session} AND info IS NOT NULL`,
      ),
    ).toEqual([]);
  });

  it('have their turn all the same when the session is cut in which they sleep', async () => {
    const { backend: holder } = await trial.connect();
    const { backend: waiter, reports } = await trial.connect();
    const held = await granted(holder, claim('holder'));
    const waiting = claim('waiter');
    const place = await busy(waiter, waiting);
    const ear = listenTo(place);
    await asleep(1, [waiter, waiting]);
    for (const id of await sleepers()) await trial.server.query(`KILL ${id}`);
    await asleep(0, [waiter, waiting]);
    await holder.release(held);
    await until(() => ear.hints > 0, 'the hint');
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(reports).toEqual([]);
  });

  it('ask when the server lets one user not wake another, and are not woken in vain again', async () => {
    const [{ name } = {}] = await trial.server.query('SELECT DATABASE() AS name');
    for (const user of ['ann', 'bob']) {
      await trial.server.query(`CREATE USER ${user}`);
      await trial.server.query(`GRANT ALL ON ${String(name)}.* TO ${user}`);
    }
    const { backend: holder, reports } = await trial.connect(mysql(trial.server.urlOf('ann')));
    const { backend: waiter } = await trial.connect(mysql(trial.server.urlOf('bob')));
    const kills = async (): Promise<number> => {
      const [row] = await trial.server.query(`SHOW GLOBAL STATUS LIKE 'Com_kill'`);
      return Number(row?.['Value']);
    };
    const before = await kills();
    for (let time = 0; time < 3; time++) {
      const held = await granted(holder, claim('holder'));
      const waiting = claim('waiter');
      const place = await busy(waiter, waiting);
      const ear = listenTo(place);
      await asleep(1, [waiter, waiting]);
      await holder.release(held);
      await until(() => ear.hints > 0, 'the hint');
      const next = await place.retry();
      if (!isGrant(next)) throw new Error('it is not free');
      await waiter.release(next);
    }
    expect((await kills()) - before).toBe(1);
    expect(reports).toEqual([]);
  });

  it('ask when there is no connection for the sleep', async () => {
    const [{ name } = {}] = await trial.server.query('SELECT DATABASE() AS name');
    await trial.server.query('CREATE USER eve WITH MAX_USER_CONNECTIONS 2');
    await trial.server.query(`GRANT ALL ON ${String(name)}.* TO eve`);
    const one = (): LockBackend => mysql(trial.server.urlOf('eve'), { connectionLimit: 1 });
    const { backend: holder } = await trial.connect(one());
    const { backend: waiter, reports } = await trial.connect(one());
    const held = await granted(holder, claim('holder'));
    const place = await busy(waiter, claim('waiter'));
    const ear = listenTo(place);
    await holder.release(held);
    await until(() => ear.hints > 0, 'the hint');
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(reports).toEqual([]);
  });
});

describe('after a restart of the server, which gives its numbers out anew', () => {
  let trial: MysqlTrial;
  const others: Connection[] = [];
  beforeEach(async () => {
    trial = new MysqlTrial(await MARIADB.start());
  });
  afterEach(async () => {
    for (const one of others.splice(0)) one.destroy();
    await trial.close();
  });

  it('nobody has a query ended who has the number of one that slept before', async () => {
    const { server } = trial;
    if (!('restart' in server)) throw new Error('it cannot be restarted');
    const { backend: holder } = await trial.connect();
    const { backend: waiter } = await trial.connect();
    const owner = (name: string): string => `trial~${name}-1`;
    const held = await granted(holder, trial.claim({ owner: owner('holder') }));
    const place = await busy(waiter, trial.claim({ owner: owner('waiter'), queue: true }));
    const ear = listenTo(place);
    const find = `SELECT id AS id FROM information_schema.processlist WHERE info LIKE '%until a lock comes free%' AND id <> CONNECTION_ID()`;
    await until(async () => (await server.query(find)).length === 1, 'the sleep');
    const [{ id: slept } = {}] = await server.query(find);
    await server.restart();
    const theirs: Promise<unknown>[] = [];
    for (let id = 0; id < Number(slept); id = others.at(-1)?.threadId ?? 0) {
      const connection = await createConnection(server.url);
      others.push(connection);
      theirs.push(connection.query('SELECT SLEEP(1) AS ended').then(([rows]) => rows));
    }
    expect(others.map(({ threadId }) => threadId)).toContain(slept);
    await until(
      () =>
        holder.release(held).then(
          () => true,
          () => false,
        ),
      'the release',
    );
    await until(() => ear.hints > 0, 'the hint');
    for (const rows of await Promise.all(theirs)) expect(rows).toEqual([{ ended: 0 }]);
  });
});
