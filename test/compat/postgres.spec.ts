import { afterAll, expect, it } from '@jest/globals';
import { postgres } from '../../lib/backends/postgres/index.js';
import { LockService } from '../../lib/locks/lock.service.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { contendedOutcomes } from '../support/backends/batches.js';
import { granted, waitFor } from '../support/backends/redis-fixture.js';
import { POSTGRES } from '../support/backends/sql-databases.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { AppProcess, identifier } from './app-process.js';
import { releasesFrom } from './releases/index.mjs';
import { describeSharedLocks } from './shared-locks.js';
import { describeSharedSchedules } from './shared-schedules.js';
import { describeSqlRoutines } from './sql-routines.js';
import { describeStoredData } from './stored-data.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());
const shared = { kind: 'postgres', url: server.url } as const;

describeSharedLocks('0.1a', shared);
describeStoredData('0.1b', shared);
describeSharedSchedules(shared);
describeSqlRoutines(POSTGRES, shared, async (user) => {
  await server.query(
    `CREATE ROLE ${user} LOGIN; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ${user}`,
  );
  return Object.assign(new URL(server.url), { username: user }).href;
});

it.each(releasesFrom('0.1a'))('a batch hands a lock to %s, and queues a claim behind it', async (release) => {
  const name = identifier(`batch_${release}`);
  await using old = await AppProcess.start('locks', release, shared, name);
  const fixture = new BackendFixture();
  try {
    const { backend } = await fixture.start(postgres(server.url, { name }));
    const claim = () => fixture.claim({ key: `${name}:room`, queue: true });
    const first = await granted(backend, claim());
    const holding = old.do('hold', 'room', { wait: '1m' });
    await until(async () => (await backend.inspect(first.claim.key))?.waiting === 1, 'the older waiter');
    // A retry of the older waiter may have locked the row.
    await until(async () => (await contendedOutcomes(backend, [first]))[0] === 'released', 'the release');
    const { id, fence } = await holding;

    const next = claim();
    expect(await contendedOutcomes(backend, [next])).toEqual(['busy']);
    await old.do('release', id);
    expect([fence > first.fence, (await waitFor(backend, next)).fence > fence]).toEqual([true, true]);
  } finally {
    await fixture.stopAll();
  }
});

for (const release of releasesFrom('0.4', '0.4'))
  it.each([release, 'the current version'])(
    'shares handoffs and a marker of 90 days with 0.4, on a database that %s has migrated',
    async (first) => {
      const isOldFirst = first === release;
      const name = `migrated_${isOldFirst}`;
      const locks = new LockService(postgres(server.url, { name }), {
        prefix: name,
        wait: '1m',
        callTimeout: '20s',
      });
      try {
        if (!isOldFirst) await locks.start();
        await using old = await AppProcess.start('locks', release, shared, name);
        await locks.start();
        const hasWaiter = async () => (await locks.inspect('room'))?.waiting === 1;

        const handOffBothWays = async (): Promise<void> => {
          const own = await locks.acquire('room');
          const holding = old.do('hold', 'room', { wait: '1m' });
          await until(hasWaiter, 'the older waiter');
          await own.release();
          const { id, fence } = await holding;
          const waiting = locks.acquire('room');
          await until(hasWaiter, 'the current waiter');
          await old.do('release', id);
          expect([fence > own.fence, (await waiting).fence > fence]).toEqual([true, true]);
          await (await waiting).release();
        };

        await handOffBothWays();
        await locks.once('receipt', { within: '90d' }, () => undefined);
        expect(await old.do('once', 'receipt')).toBe(false);
        expect((await old.do('inspectOnce', 'receipt'))?.expiresInMs).toBeGreaterThan(89 * 86_400_000);
        // The procedure of 0.4 is neither created nor dropped.
        const procedures = await server.query(
          `SELECT FROM pg_proc WHERE proname = '${name}_commit_and_notify_v8'`,
        );
        expect(procedures).toHaveLength(Number(isOldFirst));
        // The upgrade notes advise this.
        await server.query(`DROP PROCEDURE IF EXISTS ${name}_commit_and_notify_v8`);
        await handOffBothWays();
      } finally {
        await locks.stop();
      }
    },
  );
