import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import knex, { type Knex } from 'knex';
import pg from 'pg';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { fenceGuard, postgres } from '../../../lib/backends/postgres/index.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import { Locks } from '../../../lib/core/locks.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { beforeExpiry } from '../../support/before-expiry.js';
import { until } from '../../support/until.js';

describe('a write with fenceGuard on PostgreSQL', () => {
  let server: PostgresServer;
  let pool: pg.Pool;
  let builder: Knex;
  let locks: Locks;
  beforeAll(async () => {
    server = await PostgresServer.start();
    pool = new pg.Pool({ connectionString: server.url });
    builder = knex({ client: 'pg', connection: server.url });
    locks = new Locks(postgres(server.url, { schema: 'public' }), { prefix: 'shop' });
    await locks.start();
    await pool.query(`CREATE TABLE orders (id integer PRIMARY KEY, state text, seen integer DEFAULT 0)`);
  });
  afterEach(() => pool.query('DELETE FROM orders'));
  afterAll(async () => {
    await locks.stop();
    await builder.destroy();
    await pool.end();
    await server.stop();
  });

  const pay = async (id: number, condition: string): Promise<number | null> => {
    await pool.query(`INSERT INTO orders (id, state) VALUES ($1, 'new') ON CONFLICT DO NOTHING`, [id]);
    const { rowCount } = await pool.query(`UPDATE orders SET state = 'paid' WHERE id = $1 AND ${condition}`, [
      id,
    ]);
    return rowCount;
  };

  it.each([
    ['alone', {}],
    ['together with other readers', { mode: 'shared' }],
    ['by permits', { permits: 3, take: 2 }],
  ] as const)('succeeds while the lock is held %s, and not after its release', async (_, options) => {
    const lease = await locks.acquire('order:1', options);
    expect(await pay(1, fenceGuard(lease, { schema: 'public' }))).toBe(1);
    await lease.release();
    expect(await pay(1, fenceGuard(lease, { schema: 'public' }))).toBe(0);
  });

  it('succeeds for the current holder and not for a stale one', async () => {
    const stale = await locks.acquire('order:2', { ttl: 1_000, renew: false });
    await sleep(1_030);
    expect(await pay(2, fenceGuard(stale, { schema: 'public' }))).toBe(0);
    const next = await locks.acquire('order:2');
    expect(await pay(2, fenceGuard(stale, { schema: 'public' }))).toBe(0);
    expect(await pay(2, fenceGuard(next, { schema: 'public' }))).toBe(1);
    expect(
      await pay(2, fenceGuard({ key: 'order:3', fence: next.fence }, { schema: 'public', prefix: 'shop' })),
    ).toBe(0);
    await next.release();
  });

  it('needs the prefix if the lease has no server key', () => {
    expect(() => fenceGuard({ key: 'k', fence: 1n }, { schema: 'public' })).toThrow("the module's prefix");
  });

  it('keeps the lock from being taken over until its transaction has ended', async () => {
    await pay(4, 'true');
    const client = await pool.connect();
    await client.query('BEGIN');
    const lease = await locks.acquire('order:4', { ttl: 2_000, renew: false });
    const guarded = `UPDATE orders SET seen = 1 WHERE id = 4 AND ${fenceGuard(lease, { schema: 'public' })}`;
    expect((await client.query(guarded)).rowCount).toBe(1);
    const next = locks.acquire('order:4', { wait: '30s' });
    await sleep(2_200);
    expect((await client.query<{ state: string }>('SELECT * FROM orders WHERE id = 4')).rows).toEqual([
      { id: 4, state: 'paid', seen: 1 },
    ]);
    await client.query('COMMIT');
    const committedMs = performance.now();
    client.release();
    const lease2 = await next;
    checkTiming(() => expect(performance.now() - committedMs).toBeLessThan(10_000));
    expect(lease2.fence).toBeGreaterThan(lease.fence);
    await lease2.release();
  });

  it.each([{}, { mode: 'shared' }, { permits: 3 }] as const)(
    'does not block tryAcquire during its transaction: %j',
    async (options) => {
      const lease = await locks.acquire('order:6');
      await pay(6, 'true');
      const client = await pool.connect();
      await client.query('BEGIN');
      await client.query(
        `UPDATE orders SET seen = 1 WHERE id = 6 AND ${fenceGuard(lease, { schema: 'public' })}`,
      );
      expect(await locks.tryAcquire('order:6', options)).toBeNull();
      await client.query('COMMIT');
      client.release();
      expect(await lease.release()).toBe(true);
    },
  );

  it.each([{ mode: 'shared' }, { permits: 3 }] as const)(
    'does not block other shared holders, even if one has expired: %j',
    async (options) => {
      const lease = await locks.acquire('order:8', options);
      let other = await locks.acquire('order:8', options);
      const client = await pool.connect();
      await client.query('BEGIN');
      await client.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`);
      const comesAndGoes = async (): Promise<boolean> => {
        const startMs = performance.now();
        expect(await other.release()).toBe(true);
        other = await locks.acquire('order:8', { ...options, wait: 0 });
        return performance.now() - startMs < 300;
      };
      // A slow machine may need several attempts; a blocked one always takes longer.
      await until(async () => {
        await locks.acquire('order:8', { ...options, ttl: 500, renew: false });
        await sleep(510);
        return comesAndGoes();
      }, 'a turn that waits for nobody');
      await client.query('COMMIT');
      client.release();
      for (const left of [lease, other]) await left.release();
    },
  );

  /** Begins a REPEATABLE READ transaction and takes its snapshot. */
  const snapshot = async (): Promise<pg.PoolClient & Disposable> => {
    const client = await pool.connect();
    await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 FROM orders');
    return Object.assign(client, { [Symbol.dispose]: () => client.release(true) });
  };
  const waitsForRow = (): Promise<void> =>
    until(
      async () =>
        (await pool.query(`SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'`)).rowCount === 1,
      'the statement to wait for the row',
    );

  it('admits renewals during its transaction, and holds with a snapshot that is older than they are', async () => {
    const lease = await locks.acquire('order:7');
    {
      using client = await snapshot();
      for (const ttl of ['20s', '25s'] as const) {
        await lease.extend(ttl);
        expect(
          (await client.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`)).rowCount,
        ).toBe(1);
      }
      await client.query('COMMIT');
    }
    expect(await lease.release()).toBe(true);
  });

  it.each([
    ['a release', {}, (lease: Lease) => lease.release()],
    ['the release of a shared lease', { mode: 'shared' }, (lease: Lease) => lease.release()],
    ['an eviction', {}, (lease: Lease) => locks.forceRelease(lease.key)],
    [
      'a statement that had to wait for another guard',
      {},
      async (lease: Lease) => {
        using other = await snapshot();
        await other.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`);
        const takeover = pool.query(
          `UPDATE interlock_lock SET owner = 'next', fence = fence + 1 WHERE key = $1`,
          [lease.serverKey],
        );
        await waitsForRow();
        await other.query('COMMIT');
        await takeover;
      },
    ],
  ] as const)('fails with a snapshot that is older than a renewal and %s', async (name, options, end) => {
    const lease = await locks.acquire(name, options);
    using client = await snapshot();
    await lease.extend('20s');
    await end(lease);
    await expect(client.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`)).rejects.toThrow(
      'could not serialize',
    );
  });

  it('blocks every update while the trigger is disabled, without making waiters wait for the row', async () => {
    const lease = await locks.acquire('order:9');
    await pool.query('ALTER TABLE interlock_lock DISABLE TRIGGER interlock_guards');
    try {
      using client = await snapshot();
      await client.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`);
      const row = 'SELECT FROM interlock_lock WHERE key = $1 FOR NO KEY UPDATE NOWAIT';
      await expect(pool.query(row, [lease.serverKey])).rejects.toThrow('could not obtain lock');
      const claim = `SELECT interlock_claim_v8($1, 'other', 'e', 1, 1, 1000, 0, true, '') AS reply`;
      expect((await pool.query(claim, [lease.serverKey])).rows).toEqual([
        { reply: expect.stringMatching(/^w \d+/) },
      ]);
    } finally {
      await pool.query('ALTER TABLE interlock_lock ENABLE TRIGGER interlock_guards');
    }
    await lease.release();
  });

  it.each([
    ['an exclusive lock', {}, false],
    ['an exclusive lock by its fence', {}, true],
    ['a shared lock', { mode: 'shared' }, false],
    ['a permit by its fence', { permits: 1 }, true],
  ] as const)('cannot keep forceRelease from revoking %s', async (key, options, byFence) => {
    const lease = await locks.acquire(key, options);
    const guard = `SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`;
    using open = await snapshot();
    expect((await open.query(guard)).rowCount).toBe(1);
    expect(await locks.forceRelease(key, byFence ? { fence: lease.fence } : {})).toBe(true);
    expect((await pool.query(guard)).rowCount).toBe(0);
    await until(() => lease.signal.aborted, 'the holder is notified');
    // The open transaction passed its guard, so the next holder has to wait for it.
    expect(await locks.tryAcquire(key).catch(() => null)).toBeNull();
    await open.query('COMMIT');
    expect(await (await locks.acquire(key)).release()).toBe(true);
  });

  it('delays a release until its transaction has ended', async () => {
    const lease = await locks.acquire('order:10');
    using client = await snapshot();
    await client.query(`SELECT 1 WHERE ${fenceGuard(lease, { schema: 'public' })}`);
    await beforeExpiry(800, async () => {
      const release = lease.release();
      await waitsForRow();
      await client.query('COMMIT');
      expect(await release).toBe(true);
    });
  });

  it('works in a Knex transaction with unusual keys', async () => {
    await builder('orders').insert({ id: 5, state: 'new' });
    for (const key of ["it's:id?", 'order:id', 'a:b::c', 'é'.repeat(300)]) {
      const lease = await locks.acquire(key);
      const changed = await builder.transaction((trx) =>
        trx('orders')
          .where({ id: 5 })
          .whereRaw(fenceGuard(lease, { schema: 'public' }))
          .update({ state: 'paid' }),
      );
      expect(changed).toBe(1);
      await lease.release();
      expect(
        await builder('orders')
          .where('id', 5)
          .whereRaw(fenceGuard(lease, { schema: 'public' }))
          .update({ state: 'x' }),
      ).toBe(0);
    }
  });

  it('contains nothing that a query builder would parse as a parameter', () => {
    const guard = fenceGuard(
      { key: 'order:id', fence: 7n },
      { prefix: 'shop', schema: 'locks', name: 'seats' },
    );
    expect(guard).toContain(
      `"locks"."seats_lock" AS "held" WHERE "held"."key" = ('shop' || chr(58) || 'order' || chr(58) || 'id')`,
    );
    expect(guard).not.toMatch(/[:?$@]/);
  });

  it('uses the key index', async () => {
    const { rows } = await pool.query<Record<string, string>>(
      `EXPLAIN SELECT ${fenceGuard({ key: 'k', serverKey: 'shop:k', fence: 1n }, { schema: 'public' })}`,
    );
    const plan = rows.map((row) => row['QUERY PLAN']).join('\n');
    expect(plan).toMatch(/Index Scan using interlock_lock_\S+ on interlock_lock .*\n +Index Cond: \(key = /);
  });
});
