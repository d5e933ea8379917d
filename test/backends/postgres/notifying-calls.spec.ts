import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgres } from '../../../lib/backends/postgres/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { contendedOutcomes } from '../../support/backends/batches.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, failureOf, granted, listenTo, until } from '../../support/backends/redis-fixture.js';
import { beforeExpiry } from '../../support/before-expiry.js';
import { Pgbouncer } from '../../support/servers/pgbouncer.js';

/** How long a queue entry lives without a heartbeat. */
const ENTRY_TTL_MS = 1_000;
const PROCEDURE = 'PROCEDURE interlock_commit_and_notify_v8';

describe('a PostgreSQL release with a waiter in another process', () => {
  const closers: (() => unknown)[] = [];
  let fixture: PostgresFixture;
  let other: LockBackend;
  let keys = 0;

  beforeAll(async () => {
    // A commit that asks for the missing standby waits until it is cancelled.
    fixture = await PostgresFixture.open('synchronous_standby_names=missing', 'synchronous_commit=local');
    other = (await fixture.connect()).backend;
    await fixture.server.query(`CREATE ROLE app LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO app`);
  });
  afterEach(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });
  afterAll(() => fixture.close());

  const asApp = (): string => Object.assign(new URL(fixture.server.url), { username: 'app' }).href;

  async function start(backend: LockBackend) {
    closers.push(() => backend.stop());
    return fixture.connect(backend);
  }

  async function revoke(routine: string): Promise<void> {
    await fixture.server.query(`REVOKE EXECUTE ON ${routine} FROM PUBLIC`);
    closers.push(() => fixture.server.query(`GRANT EXECUTE ON ${routine} TO PUBLIC`));
  }

  async function contend(backend: LockBackend) {
    const key = `trial:k${++keys}`;
    const grant = await granted(backend, fixture.claim({ key }));
    const waiter = fixture.claim({ key, queue: true });
    const place = await busy(other, waiter);
    const listener = listenTo(place);
    return {
      grant,
      listener,
      isHandedOff: async () => (await other.inspect(key))?.holders[0]?.owner === waiter.owner,
      async expectHandoff(): Promise<void> {
        await until(() => listener.hints > 0, 'the notification');
        expect(place.takeOver?.()?.fence).toBeGreaterThan(grant.fence);
      },
    };
  }

  const handOff = (backend: LockBackend): Promise<void> =>
    beforeExpiry(ENTRY_TTL_MS, async () => {
      const scene = await contend(backend);
      expect(await backend.release(scene.grant)).toBe('released');
      await scene.expectHandoff();
    });

  function userPool(): pg.Pool {
    const pool = new pg.Pool({ connectionString: asApp(), max: 1 });
    closers.push(() => pool.end());
    return pool;
  }

  const STALLED = `FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
  const untilStalled = (): Promise<void> =>
    until(async () => (await fixture.server.query(`SELECT ${STALLED}`)).length === 1, 'the commit');
  const resume = () => fixture.server.query(`SELECT pg_cancel_backend(pid) ${STALLED}`);

  it.each([
    ['its own pool', async () => postgres(asApp())],
    ["the application's pool", async () => postgres(userPool())],
    [
      'PgBouncer',
      async () => {
        const bouncer = await Pgbouncer.start(fixture.server);
        closers.push(() => bouncer.stop());
        return postgres(bouncer.url);
      },
    ],
  ])('notifies without a second statement, alone and in a batch, through %s', async (_, create) => {
    const { backend } = await start(await create());
    // Only the second statement uses this function.
    await fixture.server.query('ALTER FUNCTION json_array_elements RENAME TO hidden');
    closers.push(() => fixture.server.query('ALTER FUNCTION hidden RENAME TO json_array_elements'));
    await handOff(backend);
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const scenes = [await contend(backend), await contend(backend)];
      expect(
        await contendedOutcomes(
          backend,
          scenes.map(({ grant }) => grant),
        ),
      ).toEqual(['released', 'released']);
      for (const scene of scenes) await scene.expectHandoff();
    });
  });

  it.each(['before', 'after'])(
    'works silently for a role that loses the procedure %s startup',
    async (when) => {
      if (when === 'before') await revoke(PROCEDURE);
      const { backend, reports } = await start(postgres(asApp(), { create: false }));
      if (when === 'after') await revoke(PROCEDURE);
      await handOff(backend);
      expect(reports).toEqual([]);
    },
  );

  it('has an unknown outcome after an error that follows the commit, and its retry succeeds', async () => {
    const { backend } = await start(postgres(asApp()));
    await revoke('FUNCTION pg_notify');
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const scene = await contend(backend);
      expect(await failureOf(backend.release(scene.grant))).toMatchObject({ certainty: 'unknown' });
      expect([await scene.isHandedOff(), await backend.release(scene.grant)]).toEqual([true, 'released']);
    });
  });

  it('is denied after an error that precedes the commit', async () => {
    const { backend } = await start(postgres(asApp(), { statement_timeout: 500 }));
    const scene = await contend(backend);
    const blocker = userPool();
    await blocker.query('BEGIN; SELECT FROM interlock_lock FOR UPDATE');
    expect(await failureOf(backend.release(scene.grant))).toMatchObject({ certainty: 'denied' });
    expect(await scene.isHandedOff()).toBe(false);
  });

  it('does not commit a transaction that the application has left open', async () => {
    const pool = userPool();
    const { backend } = await start(postgres(pool));
    const scene = await contend(backend);
    await pool.query(`BEGIN; INSERT INTO interlock_line VALUES ('uncommitted', 1)`);
    await backend.release(scene.grant).catch(() => backend.release(scene.grant));
    expect(await other.renew([scene.grant])).toEqual(['gone']);
    expect(await fixture.server.query(`SELECT FROM interlock_line WHERE key = 'uncommitted'`)).toEqual([]);
  });

  it('notifies only once the handoff is durable', async () => {
    const pool = userPool();
    const { backend } = await start(postgres(pool));
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const scene = await contend(backend);
      await pool.query('SET synchronous_commit = on');
      const release = backend.release(scene.grant);
      await untilStalled();
      expect(scene.listener.hints).toBe(0);
      await resume();
      expect(await release).toBe('released');
      await scene.expectHandoff();
    });
  });

  it('succeeds, and notifies later, while another commit blocks all notifications', async () => {
    const { backend } = await start(postgres(asApp()));
    const commit = userPool().query(
      `SET synchronous_commit = on; UPDATE interlock_floor SET fence = fence; NOTIFY elsewhere`,
    );
    closers.push(resume);
    await untilStalled();
    await beforeExpiry(ENTRY_TTL_MS, async () => {
      const scene = await contend(backend);
      const release = backend.release(scene.grant);
      const second = `SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%pg_notify%'`;
      await until(async () => (await fixture.server.query(second)).length > 0, 'the second statement');
      await Promise.all([resume(), commit]);
      expect(await release).toBe('released');
      await scene.expectHandoff();
    });
  });
});
