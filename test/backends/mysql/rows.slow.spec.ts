import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import knex from 'knex';
import { createConnection, createPool, type ResultSetHeader } from 'mysql2/promise';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { fenceGuard, mysql } from '../../../lib/backends/mysql/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  until,
  untilWoken,
  waitFor,
} from '../../support/backends/redis-fixture.js';

const HOUR_US = 3_600_000_000n;

describe.each(MYSQL_FLAVORS)('lock rows on $name', ({ start }) => {
  let trial: MysqlFixture;
  beforeAll(async () => {
    trial = new MysqlFixture(await start());
    await trial.connect();
  });
  afterEach(async () => {
    await trial.stopAll();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  const count = async (table: string): Promise<number> => {
    const [row] = await trial.server.query(`SELECT COUNT(*) AS n FROM interlock_${table}`);
    return Number(row?.['n']);
  };

  it('can be deleted manually: the lease is lost, fencing tokens increase, and no orphans remain', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    const reader = await granted(backend, trial.claim({ key: 'trial:shared', mode: 'shared' }));
    await busy(backend, trial.claim({ queue: true }));
    await trial.server.query('DELETE FROM interlock_lock');
    expect(await backend.renew([grant, reader])).toEqual(['gone', 'gone']);
    expect([await count('holder'), await count('waiter')]).toEqual([0, 0]);
    expect((await granted(backend, trial.claim())).fence).toBeGreaterThan(grant.fence);
  });

  it.each([
    { what: 'were looked at by the sweep', harm: "CALL interlock_sweep_v11('', 100)" },
    { what: 'were deleted by hand', harm: 'DELETE FROM interlock_lock' },
  ])('refuse a claim that arrives after it was abandoned, though they $what', async ({ harm }) => {
    const { backend } = await trial.connect();
    const { backend: another } = await trial.connect();
    await another.release(await granted(another, trial.claim()));
    const late = trial.claim();
    await backend.abandon(late);
    await trial.server.query(harm);
    for (let n = 0; n < 2; n++) await backend.release(await granted(backend, trial.claim()));
    // This client has cached the key as uncontended.
    expect(await failureOf(another.claim(late))).toMatchObject({ certainty: 'denied' });
    expect(await backend.inspect('trial:key')).toBeNull();
  });

  it.each(['exclusive', 'shared'] as const)(
    'are not locked by the renewal of another %s lock, even in a small table',
    async (mode) => {
      const { backend } = await trial.connect();
      const { claim } = await granted(backend, trial.claim({ key: 'trial:renewed', mode }));
      const living = await granted(backend, trial.claim({ key: 'trial:living', mode }));
      await granted(backend, trial.claim({ key: 'trial:dead', mode, ttlMs: 1 }));
      const renewing = await createConnection(trial.server.url);
      try {
        await renewing.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
        await renewing.beginTransaction();
        const asked = JSON.stringify(Array.from({ length: 3 }, () => [claim.key, claim.owner, 20_000]));
        await renewing.query('CALL interlock_renew_step_v11(?, @reply)', [asked]);
        expect(await backend.renew([living])).toEqual(['renewed']);
        await granted(backend, trial.claim({ key: 'trial:dead' }));
      } finally {
        await renewing.end();
      }
    },
  );

  it('return to the fast path when their tombstones expire', async () => {
    const { backend } = await trial.connect();
    const crowded = async (): Promise<unknown> =>
      (await trial.server.query('SELECT crowded FROM interlock_lock'))[0]?.['crowded'];
    await backend.abandon(trial.claim());
    await backend.release(await granted(backend, trial.claim()));
    expect(await crowded()).toBe(1);
    await trial.server.query('UPDATE interlock_gone SET until = 1');
    await backend.release(await granted(backend, trial.claim()));
    expect(await crowded()).toBe(0);
  });

  it('work with the maximum group_concat_max_len and preserve it', async () => {
    const pool = createPool({ uri: trial.server.url, connectionLimit: 1 });
    const longest = async (): Promise<unknown> =>
      (await pool.query('SELECT CAST(@@SESSION.group_concat_max_len AS CHAR) AS longest'))[0];
    await pool.query('SET SESSION group_concat_max_len = 18446744073709551615');
    const before = await longest();
    const { backend } = await trial.connect(mysql(pool));
    const grant = await granted(backend, trial.claim());
    const ear = listenTo(await busy(backend, trial.claim({ queue: true })));
    expect(await backend.renew([grant])).toEqual(['renewed']);
    await backend.release(grant);
    expect(await untilWoken(ear)).toBe(1);
    expect(await longest()).toEqual(before);
    await pool.end();
  });

  it('expire a dead first waiter after the server clock is set back', async () => {
    const { backend } = await trial.connect();
    const holder = await granted(backend, trial.claim());
    await busy(backend, trial.claim({ queue: true }));
    await trial.server.query(`UPDATE interlock_waiter SET seen_at = seen_at + ${HOUR_US}`);
    await backend.release(holder);
    const startMs = performance.now();
    await waitFor(backend, trial.claim({ queue: true }));
    // Generous for slow machines; the bug would take an hour.
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(15_000));
  });

  it('are swept after an idle hour unless held or awaited, and raise the floor', async () => {
    const { backend } = await trial.connect();
    let newest = 0n;
    for (let n = 0; n < 50; n++) {
      const grant = await granted(backend, trial.claim({ key: `trial:${n}` }));
      newest = grant.fence;
      await backend.release(grant);
    }
    await granted(backend, trial.claim({ key: 'trial:held', ttlMs: 600_000 }));
    await granted(backend, trial.claim({ key: 'trial:read', mode: 'shared', ttlMs: 600_000 }));
    await granted(backend, trial.claim({ key: 'trial:waited', ttlMs: 600_000 }));
    await busy(backend, trial.claim({ key: 'trial:waited', queue: true }));
    await trial.server.query(`UPDATE interlock_lock SET fence = fence - ${2n * HOUR_US}`);
    // A sweep that starts in the middle wraps around.
    await until(async () => {
      for (let n = 0; n < 50; n++)
        await backend.release(await granted(backend, trial.claim({ key: 'trial:busy' })));
      return (await count('lock')) === 4;
    }, 'the sweep');
    const left = await trial.server.query('SELECT `key` FROM interlock_lock ORDER BY `key`');
    expect(left.map(({ key }) => key)).toEqual(['trial:busy', 'trial:held', 'trial:read', 'trial:waited']);
    const [floor] = await trial.server.query('SELECT CAST(fence AS CHAR) AS fence FROM interlock_floor');
    // rows of earlier tests may have been swept as well
    expect(BigInt(String(floor?.['fence']))).toBeGreaterThanOrEqual(newest - 2n * HOUR_US);
  });

  it("do not give the holder's lease to a waiter that has lost its queue entry", async () => {
    const { backend } = await trial.connect();
    await granted((await trial.connect()).backend, trial.claim());
    const place = await busy(backend, trial.claim({ queue: true }));
    const listener = listenTo(place);
    await trial.server.query('DELETE FROM interlock_waiter');
    await until(() => listener.hints > 0, 'the poll');
    expect(await place.retry()).toHaveProperty('busy');
  });

  it('keep the fencing token of a key that is used while a sweep is on its way to it', async () => {
    const { backend } = await trial.connect();
    await trial.server.query(
      "INSERT INTO interlock_lock (`key`, fence) VALUES ('trial:a', 1), ('trial:key', 1)",
    );
    const blocker = await createConnection(trial.server.url);
    try {
      // Stops the sweep at its first key.
      await blocker.query('BEGIN');
      await blocker.query('SELECT 1 FROM interlock_floor FOR UPDATE');
      const sweep = trial.server.query(`CALL interlock_sweep_v11('', 100)`);
      const waits = `SELECT 1 FROM information_schema.processlist WHERE info LIKE 'INSERT INTO%floor%'`;
      await until(async () => (await trial.server.query(waits)).length > 0, 'the sweep to wait');
      const ahead = BigInt(Date.now()) * 1_000n + HOUR_US;
      await blocker.query(`UPDATE interlock_lock AS l SET fence = ${ahead} WHERE l.key = 'trial:key'`);
      await blocker.query('COMMIT');
      await sweep;
      expect((await granted(backend, trial.claim())).fence).toBeGreaterThan(ahead);
    } finally {
      await blocker.end();
    }
  });

  it('keep a reader whose renewal commits just after a claim has found it expired', async () => {
    const { server } = trial;
    await granted((await trial.connect()).backend, trial.claim({ mode: 'shared' }));
    await server.query('UPDATE interlock_holder SET closed_until = 1');
    // Neither statement around this point can be made to wait, so a copy of the procedure renews there itself.
    const [installed] = await server.query('SHOW CREATE PROCEDURE interlock_count_holders_v11');
    await server.query(
      String(installed?.['Create Procedure'])
        .replace('interlock_count_holders_v11', 'count_during_renewal')
        .replace('IF v_expired IS NOT NULL THEN', '$& UPDATE interlock_holder SET closed_until = v_now + 1;'),
    );
    await server.query("CALL count_during_renewal('trial:key', '', 'e', 1, 1, @a, @b, @c, @d, @e)");
    await server.query('DROP PROCEDURE count_during_renewal');
    expect(await server.query('SELECT 1 FROM interlock_holder WHERE closed_until > 1')).toHaveLength(1);
  });

  it('keep fencing tokens increasing if a later sweep deletes an older key, and the clock is set back', async () => {
    const { backend } = await trial.connect();
    const ahead = BigInt(Date.now()) * 1_000n + HOUR_US;
    await trial.server.query(`UPDATE interlock_floor SET fence = ${ahead}`);
    await trial.server.query("INSERT INTO interlock_lock (`key`, fence) VALUES ('trial:older', 1)");
    await trial.server.query("CALL interlock_sweep_v11('', 100)");
    const { fence } = await granted(backend, trial.claim());
    await trial.server.query('UPDATE interlock_floor SET fence = 0');
    expect(await count('lock')).toBe(1);
    expect(fence).toBeGreaterThan(ahead);
  });

  it('confirm a repeated release although a sweep has run in between', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    await backend.release(grant);
    await trial.server.query("CALL interlock_sweep_v11('', 100)");
    expect(await backend.release(grant)).toBe('released');
  });

  it('keep working after all tables are emptied, and a sweep restores the floor', async () => {
    const { backend } = await trial.connect();
    const first = await granted(backend, trial.claim());
    for (const table of ['lock', 'floor']) await trial.server.query(`DELETE FROM interlock_${table}`);
    await backend.abandon(trial.claim({ key: 'trial:other' }));
    const next = await granted(backend, trial.claim());
    expect(next.fence).toBeGreaterThan(first.fence);
    await backend.release(next);
    await trial.server.query(`UPDATE interlock_lock SET fence = fence - ${2n * HOUR_US}`);
    await trial.server.query(`CALL interlock_sweep_v11('', 100)`);
    expect(await trial.server.query('SELECT CAST(fence AS CHAR) AS fence FROM interlock_floor')).toEqual([
      { fence: String(next.fence - 2n * HOUR_US) },
    ]);
  });

  it('guard a reader under READ COMMITTED without blocking adjacent keys', async () => {
    const pool = createPool({ uri: trial.server.url });
    const locks = new Locks(mysql(trial.server.url), { prefix: 'interlock' });
    await locks.start();
    const lease = await locks.acquire('m', { mode: 'shared' });
    const connection = await pool.getConnection();
    await connection.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
    await connection.query('BEGIN');
    const [rows] = await connection.query(`SELECT 1 WHERE ${fenceGuard(lease)}`);
    expect(rows).toHaveLength(1);
    for (const key of ['l', 'n']) expect(await locks.tryAcquire(key, { mode: 'shared' })).not.toBeNull();
    await connection.query('COMMIT');
    connection.release();
    await locks.stop();
    await pool.end();
  });

  it.each([{ mode: 'shared' }, { permits: 3 }] as const)(
    'admit and release shared holders while one is in a guarded transaction and one has expired: %j',
    async (options) => {
      const pool = createPool({ uri: trial.server.url });
      const [locks, others] = [
        new Locks(mysql(trial.server.url), { prefix: 'interlock' }),
        new Locks(mysql(trial.server.url), { prefix: 'interlock' }),
      ];
      for (const service of [locks, others]) await service.start();
      const lease = await locks.acquire('k', options);
      let other = await others.acquire('k', options);
      const connection = await pool.getConnection();
      await connection.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
      await connection.query('BEGIN');
      await connection.query(`SELECT 1 WHERE ${fenceGuard(lease)}`);
      const comesAndGoes = async (): Promise<boolean> => {
        const startMs = performance.now();
        expect(await other.release()).toBe(true);
        other = await others.acquire('k', { ...options, wait: 0 });
        return performance.now() - startMs < 300;
      };
      // A slow machine may need several attempts; a blocked one always takes longer.
      await until(async () => {
        await others.acquire('k', { ...options, ttl: 500, renew: false });
        await sleep(510);
        return comesAndGoes();
      }, 'a turn that waits for nobody');
      expect(await others.tryAcquire('k')).toBeNull();
      await connection.query('COMMIT');
      connection.release();
      for (const service of [locks, others]) await service.stop();
      await pool.end();
    },
  );

  it.each(['shared', 'permits'] as const)(
    'block the next holder until a guarded transaction ends, even after the lease expires: %s',
    async (mode) => {
      const { backend } = await trial.connect();
      const connection = await createConnection({ uri: trial.server.url });
      await connection.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
      await connection.query('BEGIN');
      const { fence } = await granted(backend, trial.claim({ mode, ttlMs: 2_000 }));
      await connection.query(`SELECT 1 WHERE ${fenceGuard({ key: 'key', fence }, { prefix: 'trial' })}`);
      await sleep(2_050);
      await busy(backend, trial.claim());
      await connection.query('COMMIT');
      await connection.end();
      await granted(backend, trial.claim());
    },
  );

  it('guard writes through mysql2 and Knex, and keep the lock until the transaction ends', async () => {
    const pool = createPool({ uri: trial.server.url });
    const builder = knex({ client: 'mysql2', connection: trial.server.url });
    const locks = new Locks(mysql(trial.server.url), { prefix: 'shop' });
    await locks.start();
    await pool.query('CREATE TABLE orders (id INT PRIMARY KEY, state VARCHAR(20))');
    await pool.query(`INSERT INTO orders VALUES (1, 'new')`);
    for (const options of [{}, { mode: 'shared' }, { permits: 3 }] as const) {
      const lease = await locks.acquire("it's:id?", options);
      const update = (state: string): Promise<[ResultSetHeader, unknown]> =>
        pool.query<ResultSetHeader>(`UPDATE orders SET state = ? WHERE id = ? AND ${fenceGuard(lease)}`, [
          state,
          1,
        ]);
      expect((await update('paid'))[0].affectedRows).toBe(1);
      const changed = await builder.transaction((trx) =>
        trx('orders').where({ id: 1 }).whereRaw(fenceGuard(lease)).update({ state: 'sent' }),
      );
      expect(changed).toBe(1);
      await lease.release();
      expect((await update('late'))[0].affectedRows).toBe(0);
    }
    const lease = await locks.acquire('k', { ttl: 2_000, renew: false });
    const connection = await pool.getConnection();
    await connection.query('BEGIN');
    await connection.query(`UPDATE orders SET state = 'held' WHERE id = 1 AND ${fenceGuard(lease)}`);
    let taken = false;
    const next = locks.acquire('k', { wait: '1m' }).then((other) => {
      taken = true;
      return other;
    });
    await sleep(2_300);
    expect(taken).toBe(false);
    await connection.query('COMMIT');
    connection.release();
    await (await next).release();
    await locks.stop();
    await builder.destroy();
    await pool.end();
  });

  it.each([{}, { mode: 'shared' }, { permits: 3 }] as const)(
    'report the lock as held without waiting for a guarded transaction: %j',
    async (options) => {
      const pool = createPool({ uri: trial.server.url });
      const [locks, others] = [
        new Locks(mysql(trial.server.url), { prefix: 'interlock' }),
        new Locks(mysql(trial.server.url), { prefix: 'interlock' }),
      ];
      for (const service of [locks, others]) await service.start();
      await (await others.acquire('k')).release();
      const lease = await locks.acquire('k');
      const connection = await pool.getConnection();
      await connection.query('BEGIN');
      await connection.query(`SELECT 1 WHERE ${fenceGuard(lease)}`);
      expect(await others.tryAcquire('k', options)).toBeNull();
      await connection.query('COMMIT');
      connection.release();
      expect(await lease.release()).toBe(true);
      for (const service of [locks, others]) await service.stop();
      await pool.end();
    },
  );
});
