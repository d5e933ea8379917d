import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { createConnection, type Connection } from 'mysql2/promise';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { ProcedureCaller } from '../../../lib/backends/mysql/procedure-caller.js';
import { isGrant, type Claim, type LockBackend } from '../../../lib/spi/lock-backend.js';
import { Gate } from '../../support/gate.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { MysqlProxyConnection } from '../../support/network/sql-protocol.js';
import { MARIADB, MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlWakeupFixture, NoPollingClock } from '../../support/backends/mysql-wakeup-fixture.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { busy, granted, listenTo, until, untilWoken, waitFor } from '../../support/backends/redis-fixture.js';

describe.each(MYSQL_FLAVORS)('waiters on $name', ({ start }) => {
  let trial: MysqlWakeupFixture;
  const others: Connection[] = [];
  beforeAll(async () => {
    trial = new MysqlWakeupFixture(await start());
  });
  afterEach(async () => {
    await trial.stopAll();
    for (const one of others.splice(0)) one.destroy();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  it('are woken by a release without polling', async () => {
    const { backend: holder } = await trial.connect();
    const waiter = await trial.startWithoutPolling();
    for (let time = 0; time < 3; time++) {
      const held = await granted(holder, trial.claimOf('holder'));
      const waiting = trial.claimOf('waiter');
      const place = await busy(waiter, waiting);
      const listener = listenTo(place);
      await trial.asleep(1, [waiter, waiting]);
      expect(await holder.release(held)).toBe('released');
      await until(() => listener.hints === 1, 'the hint');
      const next = await place.retry();
      if (!isGrant(next)) throw new Error('it is not free');
      await waiter.release(next);
    }
  });

  it('are woken by the releasing call itself while consecutive releases have waiters', async () => {
    const [holder, waiter] = [await trial.startWithoutPolling(), await trial.startWithoutPolling()];
    const count = async (name: string): Promise<number> => {
      const [row] = await trial.server.query(`SHOW GLOBAL STATUS LIKE '${name}'`);
      return Number(row?.['Value']);
    };
    const plainUpdates: number[] = [];
    for (const [nth, isWaitedFor] of [true, true, true, false, false, true, true].entries()) {
      const key = `trial:${nth}`;
      const held = await granted(holder, trial.claimOf('holder', { key }));
      const waiting = trial.claimOf('waiter', { key });
      const place = isWaitedFor ? await busy(waiter, waiting) : undefined;
      const listener = place && listenTo(place);
      if (place) await trial.asleep(1, [waiter, waiting]);
      const before = await count('Com_stmt_execute');
      expect(await holder.release(held)).toBe('released');
      plainUpdates.push((await count('Com_stmt_execute')) - before);
      if (listener) await until(() => listener.hints === 1, 'the hint');
      if (place) expect(isGrant(await place.retry())).toBe(true);
    }
    expect(plainUpdates).toEqual([1, 0, 0, 0, 1, 1, 0]);
  });

  it('are woken before the release resolves, since its process may exit, but never hold it up for long', async () => {
    const [holder, waiter] = [await trial.startWithoutPolling(), await trial.startWithoutPolling()];
    const held = await granted(holder, trial.claimOf('holder'));
    await busy(waiter, trial.claimOf('waiter'));
    const events: string[] = [];
    const call = jest.spyOn(ProcedureCaller.prototype, 'call').mockImplementation(async (procedure) => {
      await sleep(20);
      events.push(procedure);
      // The response never arrives.
      return new Gate<string>().opened;
    });
    events.push(await holder.release(held).finally(() => call.mockRestore()));
    expect(events).toEqual(['wake', 'released']);
  });

  it('sleep again after a spurious wake-up', async () => {
    const [holder, waiter] = [await trial.startWithoutPolling(), await trial.startWithoutPolling()];
    await granted(holder, trial.claimOf('holder'));
    const waiting = trial.claimOf('waiter');
    const place = await busy(waiter, waiting);
    const listener = listenTo(place);
    await trial.asleep(1, [waiter, waiting]);
    for (const id of await trial.sleepers()) await trial.server.query(`KILL QUERY ${id}`);
    await until(() => listener.hints === 1, 'the hint');
    expect(await trial.sleepers()).toEqual([]);
    expect(await place.retry()).toBe(place);
    await trial.asleep(1, [waiter, waiting]);
  });

  it('are woken by a combined release and claim', async () => {
    const [holder, waiter] = [await trial.startWithoutPolling(), await trial.startWithoutPolling()];
    const held = await granted(holder, trial.claimOf('holder'));
    const waiting = trial.claimOf('waiter');
    const place = await busy(waiter, waiting);
    const listener = listenTo(place);
    await trial.asleep(1, [waiter, waiting]);
    await Promise.all([holder.release(held, 0, true), busy(holder, trial.claimOf('holder'))]);
    await until(() => listener.hints > 0, 'the hint');
    expect(isGrant(await place.retry())).toBe(true);
  });

  it('are woken one at a time in FIFO order', async () => {
    const { backend: holder } = await trial.connect();
    const waiters = await Promise.all([trial.startWithoutPolling(), trial.startWithoutPolling()]);
    const held = await granted(holder, trial.claimOf('holder'));
    const listeners: { readonly hints: number }[] = [];
    const waiting: [LockBackend, Claim][] = [];
    for (const [nth, waiter] of waiters.entries()) {
      const one = trial.claimOf(`waiter${nth}`);
      listeners.push(listenTo(await busy(waiter, one)));
      waiting.push([waiter, one]);
    }
    await trial.asleep(2, ...waiting);
    await holder.release(held);
    await until(() => listeners[0]?.hints === 1, 'the first');
    expect(listeners[1]?.hints).toBe(0);
  });

  it('never cause unrelated queries to be killed', async () => {
    const { backend: holder } = await trial.connect();
    const { backend: waiter } = await trial.connect();
    const theirs = Array.from({ length: 12 }, async (_, nth) => {
      const connection = await createConnection(trial.server.url);
      others.push(connection);
      // Some resemble the wake-up query.
      const [rows] = await connection.query(
        `SELECT SLEEP(1.5) AS ended /* ${nth % 2 ? 'interlock' : 'report'} */`,
      );
      return rows;
    });
    let handOffs = 0;
    const endMs = performance.now() + 1_000;
    while (performance.now() < endMs) {
      const held = await granted(holder, trial.claimOf('holder'));
      const next = waitFor(waiter, trial.claimOf('waiter'));
      await sleep(5);
      await holder.release(held);
      await waiter.release(await next);
      handOffs++;
    }
    expect(handOffs).toBeGreaterThan(5);
    for (const rows of await Promise.all(theirs)) expect(rows).toEqual([{ ended: 0 }]);
  });

  describe('after the last one has left', () => {
    let clock: NoPollingClock;
    let waiter: LockBackend;
    let session: number | undefined;
    const isThere = async (): Promise<boolean> =>
      (await trial.server.query(`SELECT 1 FROM information_schema.processlist WHERE id = ${session}`))
        .length > 0;
    /** Waits briefly and returns the ID of the wake-up connection. */
    const wait = async (): Promise<number | undefined> => {
      const waiting = trial.claimOf('waiter');
      const place = await busy(waiter, waiting);
      listenTo(place);
      await trial.asleep(1, [waiter, waiting]);
      place.leave?.();
      return (await trial.sleepers())[0];
    };
    beforeEach(async () => {
      clock = new NoPollingClock();
      waiter = await trial.startWithoutPolling(clock);
      await granted((await trial.connect()).backend, trial.claimOf('holder'));
      expect(await trial.sleepers()).toEqual([]);
      session = await wait();
      // Advancing the clock before the sleep has returned would look like a timeout.
      const idle = `SELECT 1 FROM information_schema.processlist WHERE id = ${session} AND command = 'Sleep'`;
      await until(async () => (await trial.server.query(idle)).length > 0, 'its answer');
    });

    it('keep the wake-up connection for reuse', async () => {
      clock.skip(50_000);
      expect(await wait()).toBe(session);
    });

    it('close the wake-up connection after a minute', async () => {
      expect(await isThere()).toBe(true);
      await until(async () => {
        clock.skip(60_000);
        return !(await isThere());
      }, 'its end');
    });

    it('drop the wake-up connection if its next sleep times out', async () => {
      clock.skip(10_000);
      listenTo(await busy(waiter, trial.claimOf('waiter')));
      // In steps, because one jump is a stall, which does not use up a timeout.
      for (let ms = 0; ms < 6_500; ms += 100) clock.skip(100);
      await until(async () => !(await isThere()), 'its end', 5_000);
    });

    it('reconnect without delay after the server has closed the idle connection', async () => {
      // With the clock stopped, a delay would never end.
      jest.spyOn(clock, 'now').mockReturnValue(clock.now());
      await trial.server.query(`KILL ${session}`);
      await until(async () => {
        listenTo(await busy(waiter, trial.claimOf('waiter')));
        return (await trial.sleepers()).length === 1;
      }, 'the next sleep');
    });
  });

  it('end their sleep at shutdown', async () => {
    const { backend: holder } = await trial.connect();
    const waiter = await trial.startWithoutPolling();
    await granted(holder, trial.claimOf('holder'));
    listenTo(await busy(waiter, trial.claimOf('waiter')));
    await trial.asleep(1);
    const [session] = await trial.sleepers();
    await waiter.stop();
    expect(
      await trial.server.query(
        `SELECT info FROM information_schema.processlist WHERE id = ${session} AND info IS NOT NULL`,
      ),
    ).toEqual([]);
  });

  it('fall back to polling when the wake-up connection is killed', async () => {
    const { backend: holder } = await trial.connect();
    const { backend: waiter, reports } = await trial.connect();
    const held = await granted(holder, trial.claimOf('holder'));
    const waiting = trial.claimOf('waiter');
    const place = await busy(waiter, waiting);
    const listener = listenTo(place);
    await trial.asleep(1, [waiter, waiting]);
    for (const id of await trial.sleepers()) await trial.server.query(`KILL ${id}`);
    await trial.asleep(0, [waiter, waiting]);
    await holder.release(held);
    await until(() => listener.hints > 0, 'the hint');
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(reports).toEqual([]);
  });

  it('poll if the releaser may not wake them, which it then stops attempting', async () => {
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
      const held = await granted(holder, trial.claimOf('holder'));
      const waiting = trial.claimOf('waiter');
      const place = await busy(waiter, waiting);
      const listener = listenTo(place);
      await trial.asleep(1, [waiter, waiting]);
      await holder.release(held);
      await until(() => listener.hints > 0, 'the hint');
      const next = await place.retry();
      if (!isGrant(next)) throw new Error('it is not free');
      await waiter.release(next);
    }
    expect((await kills()) - before).toBe(1);
    expect(reports).toEqual([]);
  });

  it('poll if no wake-up connection can be opened', async () => {
    const [{ name } = {}] = await trial.server.query('SELECT DATABASE() AS name');
    await trial.server.query('CREATE USER eve WITH MAX_USER_CONNECTIONS 2');
    await trial.server.query(`GRANT ALL ON ${String(name)}.* TO eve`);
    const one = (): LockBackend => mysql(trial.server.urlOf('eve'), { connectionLimit: 1 });
    const { backend: holder } = await trial.connect(one());
    const { backend: waiter, reports } = await trial.connect(one());
    const held = await granted(holder, trial.claimOf('holder'));
    const place = await busy(waiter, trial.claimOf('waiter'));
    const listener = listenTo(place);
    await holder.release(held);
    await untilWoken(listener);
    expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    expect(reports).toEqual([]);
  });
});

describe('after a server restart, which reuses connection IDs', () => {
  let trial: MysqlFixture;
  const others: Connection[] = [];
  beforeEach(async () => {
    trial = new MysqlFixture(await MARIADB.start());
  });
  afterEach(async () => {
    for (const one of others.splice(0)) one.destroy();
    await trial.close();
  });

  it('a release does not kill the query that has the old ID of a wake-up connection', async () => {
    const { server } = trial;
    if (!('restart' in server)) throw new Error('it cannot be restarted');
    await using proxy = await FaultProxy.to(server.port, Math.random, MysqlProxyConnection);
    const url = server.url.replace(`:${server.port}/`, `:${proxy.port}/`);
    const { backend: holder } = await trial.connect(mysql(url));
    const { backend: waiter } = await trial.connect(mysql(url));
    const owner = (name: string): string => `trial~${name}-1`;
    const held = await granted(holder, trial.claim({ owner: owner('holder') }));
    const place = await busy(waiter, trial.claim({ owner: owner('waiter'), queue: true }));
    const listener = listenTo(place);
    const find = `SELECT id AS id FROM information_schema.processlist WHERE info LIKE '%until a lock comes free%' AND id <> CONNECTION_ID()`;
    await until(async () => (await server.query(find)).length === 1, 'the sleep');
    const [{ id: slept } = {}] = await server.query(find);
    // The backends must not reconnect yet, or one of them could get the old ID itself.
    await proxy.refuse();
    await server.restart();
    const theirs: Promise<unknown>[] = [];
    for (let id = 0; id < Number(slept); id = others.at(-1)?.threadId ?? 0) {
      const connection = await createConnection(server.url);
      others.push(connection);
      theirs.push(connection.query('SELECT SLEEP(1) AS ended').then(([rows]) => rows));
    }
    expect(others.map(({ threadId }) => threadId)).toContain(slept);
    await proxy.accept();
    await until(
      () =>
        holder.release(held).then(
          () => true,
          () => false,
        ),
      'the release',
    );
    await until(() => listener.hints > 0, 'the hint');
    for (const rows of await Promise.all(theirs)) expect(rows).toEqual([{ ended: 0 }]);
  });
});
