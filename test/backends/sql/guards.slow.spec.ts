import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Locks } from '../../../lib/core/locks.js';
import { isGrant, type Grant, type LockBackend } from '../../../lib/spi/lock-backend.js';
import { busy, granted, listenTo } from '../../support/backends/redis-fixture.js';
import { SQL_DATABASES, type SqlConnection } from '../../support/backends/sql-databases.js';
import { beforeExpiry } from '../../support/before-expiry.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;
const DEFAULT_WAIT_MS = 5_000;

describe.each(SQL_DATABASES)('open guarded transactions on $name', (database) => {
  let trial: Awaited<ReturnType<typeof database.open>>;
  const closers: (() => Promise<unknown>)[] = [];
  beforeAll(async () => {
    trial = await database.open();
  });
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
    await trial.stopAll();
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  const start = async (poolSize = 4): Promise<LockBackend> =>
    (await trial.connect(database.backend(trial.server.url, poolSize))).backend;
  const connect = async (): Promise<SqlConnection> => {
    const connection = await database.connect(trial.server.url);
    closers.push(() => connection.end());
    return connection;
  };
  const guard = async (connection: SqlConnection, { claim, fence }: Grant): Promise<void> => {
    await connection.rows('BEGIN');
    const condition = database.guard({ key: '', serverKey: claim.key, fence });
    expect(await connection.rows(`SELECT 1 WHERE ${condition}`)).toHaveLength(1);
  };
  const guarded = async (grant: Grant): Promise<SqlConnection> => {
    const connection = await connect();
    await guard(connection, grant);
    return connection;
  };

  it.each(['exclusive', 'shared'] as const)(
    'let a lease be renewed although they always overlap: %s',
    async (mode) => {
      const backend = await start();
      const grant = await granted(backend, trial.claim({ mode }));
      const other = await granted(backend, trial.claim({ key: 'trial:other' }));
      let [open, next] = [await guarded(grant), await connect()];
      const done = new AbortController();
      const relay = async (): Promise<void> => {
        for (; !done.signal.aborted; [open, next] = [next, open]) {
          // Ends only after its successor has begun, or is queued behind a renewal.
          const successor = guard(next, grant);
          await Promise.race([successor, sleep(200)]);
          await open.rows('COMMIT');
          await successor;
        }
      };
      const relaying = relay();
      try {
        for (let round = 0; round < 3; round++)
          expect(await backend.renew([grant, other])).toEqual(['renewed', 'renewed']);
      } finally {
        done.abort();
        await relaying;
      }
    },
  );

  it('do not let a renewal revive the lease that expired while they were open', async () => {
    const backend = await start();
    const grant = await granted(backend, trial.claim({ ttlMs: 700 }));
    const connection = await beforeExpiry(700, () => guarded(grant));
    await sleep(710);
    expect(await backend.renew([grant])).toEqual(['gone']);
    await connection.rows('COMMIT');
    expect(await backend.renew([grant])).toEqual(['gone']);
  });

  // A request that waited for the row would be rejected at the row lock timeout.
  it.each([
    ['a new key', false, {}],
    ['a key that the process has used', true, {}],
    ['a shared claim', false, { mode: 'shared' }],
  ] as const)('make a waiter learn that the key is busy, and let it leave: %s', async (_, isKnown, mode) => {
    const [holder, other] = [await start(), await start(1)];
    if (isKnown) await other.release(await granted(other, trial.claim()));
    const grant = await granted(holder, trial.claim());
    const connection = await guarded(grant);
    const claim = trial.claim({ queue: true, ...mode });
    const place = await busy(other, claim);
    expect(place.busy).toMatchObject({ holder: grant.claim.owner, ahead: 0 });
    expect(place.busy.expiresInMs).toBeGreaterThan(1_000);
    expect(isGrant(await place.retry())).toBe(false);
    await other.abandon(claim);
    await connection.rows('COMMIT');
    await holder.release(grant);
    await granted(other, trial.claim());
  });

  it('keep the order of the waiters that were queued before', async () => {
    const [holder, other] = [await start(), await start()];
    const grant = await granted(holder, trial.claim());
    const connection = await connect();
    await beforeExpiry(1_000, async () => {
      const first = await busy(other, trial.claim({ queue: true }));
      await guard(connection, grant);
      const second = await busy(other, trial.claim({ queue: true }));
      expect(isGrant(await first.retry())).toBe(false);
      await connection.rows('COMMIT');
      await holder.release(grant);
      expect([isGrant(await second.retry()), isGrant(await first.retry())]).toEqual([false, true]);
    });
  });

  it.each(['exclusive', 'shared'] as const)(
    'keep an expired lease busy, with retries that slow down, until they end: %s',
    async (mode) => {
      const [holder, other] = [await start(), await start(1)];
      await other.release(await granted(other, trial.claim()));
      const grant = await granted(holder, trial.claim({ mode, ttlMs: 700 }));
      const connection = await beforeExpiry(700, () => guarded(grant));
      await sleep(710);
      const place = await busy(other, trial.claim({ queue: true }));
      expect(place.busy.expiresInMs).toBeUndefined();
      let retries = 0;
      for (const endMs = performance.now() + 500; performance.now() < endMs; retries++) {
        const ear = listenTo(place);
        await until(() => ear.hints > 0, 'the next retry', undefined, 1);
        expect(isGrant(await place.retry())).toBe(false);
      }
      expect(retries).toBeLessThan(12);
      await connection.rows('COMMIT');
      expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
    },
  );

  it('do not keep a process that waits for their keys from acquiring free ones', async () => {
    const holder = await start();
    const locks = new Locks(database.backend(trial.server.url, 2), { prefix: 'trial' });
    await locks.start();
    closers.push(() => locks.stop());
    const keys = Array.from({ length: 12 }, (_, n) => `order:${n}`);
    const held: [Grant, SqlConnection][] = [];
    for (const key of keys) {
      await (await locks.acquire(key)).release();
      const grant = await granted(holder, trial.claim({ key: `trial:${key}` }));
      held.push([grant, await guarded(grant)]);
    }
    const waiters = Promise.all(keys.map((key) => locks.acquire(key, { wait: '1m' })));
    // If the test fails before it awaits them, the shutdown rejects them.
    waiters.catch(() => undefined);
    for (let n = 0; n < 30; n++)
      await (await beforeExpiry(DEFAULT_WAIT_MS, () => locks.acquire(`free:${n}`))).release();
    for (const [grant, connection] of held) {
      await connection.rows('COMMIT');
      await holder.release(grant);
    }
    expect(await waiters).toHaveLength(keys.length);
  });

  it.each([
    ['exclusive', 'lock'],
    ['shared', 'holder'],
  ] as const)('do not let the cleanup of their own lease be confirmed: %s', async (mode, table) => {
    const backend = await start();
    const grant = await granted(backend, trial.claim({ mode }));
    const connection = await guarded(grant);
    // On PostgreSQL, this stronger row lock takes another path than that of `fenceGuard`.
    if (database.kind === 'postgres') await connection.rows(`SELECT 1 FROM interlock_${table} FOR SHARE`);
    await expect(backend.abandon(grant.claim)).rejects.toMatchObject({ name: 'BackendError' });
  });

  it.each(['exclusive', 'shared'] as const)(
    'let an earlier waiter leave, also under the row lock of a guard without the trigger: %s',
    async (mode) => {
      const backend = await start();
      const grant = await granted(backend, trial.claim({ mode }));
      const waiter = trial.claim({ queue: true });
      await busy(backend, waiter);
      const connection = await guarded(grant);
      if (database.kind === 'postgres') await connection.rows('SELECT 1 FROM interlock_lock FOR SHARE');
      await backend.abandon(waiter);
      expect(await backend.inspect(grant.claim.key)).toMatchObject({
        holders: [{ fence: grant.fence }],
        waiting: 0,
      });
    },
  );

  if (database.kind === 'postgres')
    it('do not keep an earlier holder from learning that its lease is gone', async () => {
      const backend = await start();
      const stale = await granted(backend, trial.claim());
      await backend.evict(stale.claim.key);
      await guarded(await granted(backend, trial.claim()));
      expect(await backend.release(stale)).toBe('gone');
    });

  it('keep the key busy after a release with a short minHold', async () => {
    const [holder, other] = [await start(), await start()];
    const grant = await granted(holder, trial.claim());
    await guarded(grant);
    await Promise.allSettled([holder.release(grant, 1)]);
    await sleep(5);
    await busy(other, trial.claim());
  });

  it('let another reader leave, and keep their own lease', async () => {
    const backend = await start();
    const [own, leaving] = [
      await granted(backend, trial.claim({ mode: 'shared' })),
      await granted(backend, trial.claim({ mode: 'shared' })),
    ];
    const connection = await connect();
    // At the default level, a guard also locks adjacent rows.
    if (database.kind === 'mysql') await connection.rows('SET TRANSACTION ISOLATION LEVEL READ COMMITTED');
    await guard(connection, own);
    await backend.abandon(leaving.claim);
    expect((await backend.inspect(own.claim.key))?.holders).toMatchObject([{ fence: own.fence }]);
  });

  describe('with a renewal that waits for the row', () => {
    const isPostgres = database.kind === 'postgres';
    const waits = isPostgres
      ? 'SELECT 1 FROM pg_locks WHERE NOT granted'
      : `SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT lease_until INTO%UPDATE'`;
    const past = isPostgres ? `now() - interval '1 second'` : '1';

    /** Renews the lease for an hour, while a transaction commits a change of its row. */
    async function renewDuring(
      backend: LockBackend,
      grant: Grant,
      change: string,
    ): Promise<string | undefined> {
      const { mode, owner, key } = grant.claim;
      const renew = async () =>
        (await backend.renew([{ ...grant, claim: { ...grant.claim, ttlMs: HOUR_MS } }]))[0];
      const connection = await connect();
      await connection.rows('BEGIN');
      await connection.rows(
        `UPDATE interlock_${mode === 'shared' ? 'holder' : 'lock'} AS t SET ${change} WHERE t.key = '${key}' AND owner = '${owner}'`,
      );
      let hasEnded = false;
      const renewal = renew().finally(() => (hasEnded = true));
      await until(async () => hasEnded || (await connection.rows(waits)).length > 0, 'the renewal to wait');
      await connection.rows('COMMIT');
      // On a busy machine, the wait for the row can time out first.
      return (await renewal) === 'unknown' ? renew() : renewal;
    }

    async function renewedOwners(backend: LockBackend): Promise<string[]> {
      const holders = (await backend.inspect('trial:key'))?.holders ?? [];
      return holders.filter(({ expiresInMs }) => expiresInMs > HOUR_MS / 2).map(({ owner }) => owner);
    }

    it.each([
      ['exclusive', 'has expired', `lease_until = ${past}, closed_until = ${past}`],
      ['shared', 'has expired', `lease_until = ${past}, closed_until = ${past}`],
      ['exclusive', 'has another owner', `owner = 'successor'`],
      ['shared', 'has another owner', `owner = 'successor'`],
    ] as const)('report the %s lease as gone if it %s by then', async (mode, _, change) => {
      const backend = await start();
      expect(await renewDuring(backend, await granted(backend, trial.claim({ mode })), change)).toBe('gone');
      expect(await renewedOwners(backend)).toEqual([]);
    });

    it('extend the lease of one reader only', async () => {
      const backend = await start();
      await granted(backend, trial.claim({ mode: 'shared' }));
      const grant = await granted(backend, trial.claim({ mode: 'shared' }));
      expect(await renewDuring(backend, grant, 'fence = fence')).toBe('renewed');
      expect(await renewedOwners(backend)).toEqual([grant.claim.owner]);
    });
  });

  if (database.kind === 'mysql')
    it('make a waiter learn that the key is busy while a renewal waits for them', async () => {
      const [holder, other] = [await start(), await start()];
      const grant = await granted(holder, trial.claim());
      const connection = await guarded(grant);
      const renewal = holder.renew([grant]);
      const waits = `SELECT 1 FROM information_schema.processlist WHERE info LIKE 'SELECT lease_until INTO%UPDATE'`;
      await until(async () => (await connection.rows(waits)).length > 0, 'the renewal to wait');
      await busy(other, trial.claim({ queue: true }));
      await connection.rows('COMMIT');
      expect(await renewal).toEqual(['renewed']);
    });
});
