import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import type { Grant } from '../../../lib/spi/lock-backend.js';
import { Locks } from '../../../lib/core/locks.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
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

describe('lock rows on PostgreSQL', () => {
  let trial: PostgresFixture;
  beforeAll(async () => {
    trial = await PostgresFixture.open();
    await trial.connect();
  });
  afterEach(async () => {
    await trial.stopAll();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  const count = async (table: string): Promise<number> => {
    const [row] = await trial.server.query(`SELECT count(*)::integer AS n FROM interlock_${table}`);
    return Number(row?.['n']);
  };
  /** Moves every key's last grant into the past or the future. */
  const shift = (byUs: bigint): Promise<unknown> =>
    trial.server.query(`UPDATE interlock_lock SET fence = fence + $1`, [String(byUs)]);

  it('can be deleted manually: the lease is lost, fencing tokens increase, and no orphans remain', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    const reader = await granted(backend, trial.claim({ key: 'trial:shared', mode: 'shared' }));
    await busy(backend, trial.claim({ queue: true }));
    await trial.server.query('DELETE FROM interlock_lock');
    expect(await backend.renew([grant, reader])).toEqual(['gone', 'gone']);
    expect(await backend.release(grant)).toBe('gone');
    expect([await count('holder'), await count('waiter')]).toEqual([0, 0]);
    const next = await granted(backend, trial.claim());
    expect(next.fence).toBeGreaterThan(grant.fence);
  });

  it.each([
    { what: 'were looked at by the sweep', harm: "SELECT interlock_sweep_v8('', 100)" },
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

  it('refuse a claim that has to wait for its own abandonment', async () => {
    const { backend } = await trial.connect();
    await backend.release(await granted(backend, trial.claim()));
    const late = trial.claim();
    const client = new pg.Client({ connectionString: trial.server.url });
    await client.connect();
    await client.query('BEGIN');
    await client.query(`SELECT interlock_abandon_v8('trial:key', $1, 60000)`, [late.owner]);
    const claiming = failureOf(backend.claim(late));
    const waiting = `SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'UPDATE%'`;
    await until(
      async () => (await trial.server.query(waiting)).length === 1,
      'the claim to wait for the row',
    );
    await client.query('COMMIT');
    await client.end();
    expect(await claiming).toMatchObject({ certainty: 'denied' });
    expect(await backend.inspect('trial:key')).toBeNull();
  });

  it('refuse a claim that found the key free just before it became busy for a minHold', async () => {
    const [{ backend }, other] = [await trial.connect(), await trial.connect()];
    await other.backend.release(await granted(other.backend, trial.claim()));
    const rival = new pg.Client(trial.server.url);
    await rival.connect();
    try {
      // The table lock stops the claim between its read and its update.
      await rival.query(`BEGIN;
        LOCK TABLE interlock_lock IN SHARE MODE;
        SELECT interlock_claim_v8('trial:key', 'rival', 'e', 1, 1, 60000, 0, false, '');
        SELECT interlock_release_v8('trial:key', 'rival', 60000)`);
      const commit = async (): Promise<void> => {
        await until(
          async () => (await rival.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount !== 0,
          'the claim to wait',
        );
        await rival.query('COMMIT');
      };
      const [result] = await Promise.all([backend.claim(trial.claim()), commit()]);
      expect(result).toMatchObject({ busy: { holder: 'rival' } });
    } finally {
      await rival.end();
    }
  });

  it('commit synchronously for a handoff, but not for joining the wait queue', async () => {
    const { backend } = await trial.connect();
    const { claim } = await granted(backend, trial.claim());
    await busy(backend, trial.claim({ queue: true }));
    const client = new pg.Client({ connectionString: trial.server.url });
    await client.connect();
    const commitOf = async (call: string): Promise<unknown> => {
      await client.query('BEGIN');
      await client.query(`SELECT ${call}`);
      const { rows } = await client.query('SHOW synchronous_commit');
      await client.query('ROLLBACK');
      return rows[0];
    };
    const claimArguments = `'trial:key', 'next', 'e', 1, 1, 1000, 0, true, ''`;
    expect(await commitOf(`interlock_pass_v8('${claim.owner}', ${claimArguments})`)).toEqual({
      synchronous_commit: 'on',
    });
    expect(await commitOf(`interlock_pass_v8('nobody', ${claimArguments})`)).toEqual({
      synchronous_commit: 'off',
    });
    await client.end();
  });

  it('expire a dead first waiter after the server clock is set back', async () => {
    const { backend } = await trial.connect();
    const holder = await granted(backend, trial.claim());
    await busy(backend, trial.claim({ queue: true }));
    await trial.server.query("UPDATE interlock_waiter SET seen_at = seen_at + interval '1 hour'");
    await backend.release(holder);
    const startMs = performance.now();
    await waitFor(backend, trial.claim({ queue: true }));
    // Generous for slow machines; the bug would take an hour.
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(15_000));
  });

  it('skip an expired first waiter on release and notify the next', async () => {
    const { backend } = await trial.connect();
    const holder = await granted(backend, trial.claim());
    const dead = trial.claim({ queue: true });
    await busy(backend, dead);
    const listener = listenTo(await busy(backend, trial.claim({ queue: true })));
    const silence = `UPDATE interlock_waiter SET seen_at = seen_at - interval '2 seconds' WHERE owner = $1`;
    await trial.server.query(silence, [dead.owner]);
    await backend.release(holder);
    expect(await untilWoken(listener)).toBe(1);
  });

  it('are swept after an idle hour unless held or awaited', async () => {
    const { backend } = await trial.connect();
    for (let n = 0; n < 50; n++)
      await backend.release(await granted(backend, trial.claim({ key: `trial:${n}` })));
    await granted(backend, trial.claim({ key: 'trial:held', ttlMs: 600_000 }));
    await granted(backend, trial.claim({ key: 'trial:read', mode: 'shared', ttlMs: 600_000 }));
    await granted(backend, trial.claim({ key: 'trial:waited', ttlMs: 600_000 }));
    await busy(backend, trial.claim({ key: 'trial:waited', queue: true }));
    await shift(-2n * HOUR_US);
    // A sweep that starts in the middle wraps around.
    await until(async () => {
      for (let n = 0; n < 50; n++)
        await backend.release(await granted(backend, trial.claim({ key: 'trial:busy' })));
      return (await count('lock')) === 4;
    }, 'the sweep');
    const left = await trial.server.query('SELECT key FROM interlock_lock ORDER BY key');
    expect(left.map(({ key }) => key)).toEqual(['trial:busy', 'trial:held', 'trial:read', 'trial:waited']);
  });

  it('keep fencing tokens increasing after a sweep, even if the clock is set back', async () => {
    const { backend } = await trial.connect();
    const first = await granted(backend, trial.claim());
    await backend.release(first);
    // swept while the clock was ten hours ahead
    await shift(10n * HOUR_US);
    await trial.server.query(`UPDATE interlock_floor SET fence = (SELECT max(fence) FROM interlock_lock)`);
    await trial.server.query('DELETE FROM interlock_lock');
    const next = await granted(backend, trial.claim());
    expect(next.fence).toBeGreaterThan(first.fence + 10n * HOUR_US);
    await trial.server.query('UPDATE interlock_floor SET fence = 0');
  });

  it('keep fencing tokens increasing if a later sweep deletes an older key, and the clock is set back', async () => {
    const { backend } = await trial.connect();
    const ahead = BigInt(Date.now()) * 1_000n + HOUR_US;
    await trial.server.query(`UPDATE interlock_floor SET fence = ${ahead}`);
    await trial.server.query("INSERT INTO interlock_lock (key, fence) VALUES ('trial:older', 1)");
    await trial.server.query("SELECT interlock_sweep_v8('', 100)");
    const { fence } = await granted(backend, trial.claim());
    await trial.server.query('UPDATE interlock_floor SET fence = 0');
    expect(await count('lock')).toBe(1);
    expect(fence).toBeGreaterThan(ahead);
  });

  it('confirm a repeated release although a sweep has run in between', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    await backend.release(grant);
    await trial.server.query("SELECT interlock_sweep_v8('', 100)");
    expect(await backend.release(grant)).toBe('released');
  });

  it('keep working after all tables are emptied, and a sweep restores the floor', async () => {
    const { backend } = await trial.connect();
    const first = await granted(backend, trial.claim());
    await trial.server.query('TRUNCATE interlock_lock, interlock_holder, interlock_waiter, interlock_floor');
    await backend.abandon(trial.claim({ key: 'trial:other' }));
    const next = await granted(backend, trial.claim());
    expect(next.fence).toBeGreaterThan(first.fence);
    await backend.release(next);
    await shift(-2n * HOUR_US);
    await trial.server.query(`SELECT interlock_sweep_v8('', 100)`);
    expect(await trial.server.query('SELECT fence FROM interlock_floor')).toEqual([
      { fence: String(next.fence - 2n * HOUR_US) },
    ]);
  });

  it('raise the floor to the highest swept fencing token', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    await backend.release(grant);
    await shift(-2n * HOUR_US);
    await trial.server.query(`SELECT interlock_sweep_v8('', 100)`);
    const [floor] = await trial.server.query('SELECT fence FROM interlock_floor');
    expect(floor).toEqual({ fence: String(grant.fence - 2n * HOUR_US) });
    expect(await count('lock')).toBe(0);
  });

  it('cost few page reads per retry and heartbeat with many awaited keys', async () => {
    const count = 1_000;
    await trial.server.query(
      `INSERT INTO interlock_lock (key, fence, owner, lease_until, closed_until, crowded)
       SELECT 'trial:' || n, n, 'x', now() + interval '1 hour', now() + interval '1 hour', true FROM generate_series(1, ${count}) AS n`,
    );
    await trial.server.query(
      `INSERT INTO interlock_waiter (key, owner, mode, take, permits, seen_at, channel, ttl)
       SELECT 'trial:' || n, 'w' || n, 'e', 1, 1, now(), '', 1000 FROM generate_series(1, ${count}) AS n`,
    );
    const client = new pg.Client({ connectionString: trial.server.url });
    await client.connect();
    /** Counts the pages read. */
    const pagesOf = async (call: string): Promise<number> => {
      // A queue entry lives for a second, and the machine may be slow.
      await client.query(
        `UPDATE interlock_waiter SET seen_at = clock_timestamp() + interval '900 milliseconds'`,
      );
      const { rows } = await client.query<{ 'QUERY PLAN': [{ Plan: Record<string, number> }] }>(
        `EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT ${call}`,
      );
      return rows[0]?.['QUERY PLAN'][0].Plan['Shared Hit Blocks'] ?? NaN;
    };
    const claim = `interlock_claim_v8('trial:7', 'w7', 'e', 1, 1, 1000, 0, true, '')`;
    const stay = `interlock_stay_v8(array_agg('trial:' || n), array_agg('w' || n), 0) FROM generate_series(1, ${count}) AS n`;
    // Warms the catalog cache.
    for (const call of [claim, stay]) await pagesOf(call);
    expect(await pagesOf(claim)).toBeLessThan(25);
    expect((await pagesOf(stay)) / count).toBeLessThan(12.5);
    await client.end();
  });

  describe('with supplied pools', () => {
    let statements = 0;
    let pools: pg.Pool[];
    beforeEach(() => {
      pools = [0, 1, 2, 3].map(() => new pg.Pool({ connectionString: trial.server.url }));
      for (const pool of pools) pool.on('acquire', () => statements++);
    });
    afterEach(async () => {
      await trial.stopAll();
      await Promise.all(pools.map((pool) => pool.end()));
    });

    it('cost one statement per thousand renewals', async () => {
      const { backend } = await trial.connect(postgres(pools[0]!, { schema: 'public' }));
      const grants: Grant[] = [];
      // In groups, to avoid long waits for a connection.
      while (grants.length < 1_000) {
        const keys = Array.from({ length: 50 }, (_, n) => `trial:${grants.length + n}`);
        grants.push(...(await Promise.all(keys.map((key) => granted(backend, trial.claim({ key }))))));
      }
      // On a pool of its own, because a sweep may still be running.
      const { backend: renewer } = await trial.connect(postgres(pools[1]!, { schema: 'public' }));
      let renewals = 0;
      pools[1]!.on('acquire', () => renewals++);
      expect(new Set(await renewer.renew(grants))).toEqual(new Set(['renewed']));
      expect(renewals).toBe(1);
    });

    it('cost three statements per contended acquisition', async () => {
      const services = pools.map(
        (pool) => new Locks(postgres(pool, { schema: 'public' }), { prefix: 'interlock' }),
      );
      for (const locks of services) await locks.start();
      statements = 0;
      const startMs = performance.now();
      const turns = Array.from({ length: 100 }, (_, n) =>
        services[n % 4]!.using('k', { wait: '4m' }, () => sleep(2)),
      );
      await Promise.all(turns);
      const all = statements;
      const heartbeats = (services.length * (performance.now() - startMs)) / 300;
      for (const locks of services) await locks.stop();
      expect(all).toBeGreaterThan(100);
      // A claim, a release and a notification. The rest allows for sweeps, and for notifications that overtake a response.
      expect(all).toBeLessThanOrEqual(3.3 * turns.length + heartbeats);
    });
  });
});
