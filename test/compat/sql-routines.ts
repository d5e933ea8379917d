import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { Locks } from '../../lib/core/locks.js';
import type { SqlDatabase } from '../support/backends/sql-databases.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { grantedInBatch } from '../support/backends/batches.js';
import { granted, waitFor } from '../support/backends/redis-fixture.js';
import { beforeExpiry } from '../support/before-expiry.js';
import { until } from '../support/until.js';
import { AppProcess, identifier, type SharedServer } from './app-process.js';
import { releasesFrom } from './releases/index.mjs';

const TTL_MS = 1_000;
/** The lock routines of PostgreSQL have not changed since 0.4, and those of MySQL since 0.11. */
const WITH_CURRENT_ROUTINES: Readonly<Record<SqlDatabase['kind'], readonly string[]>> = {
  postgres: releasesFrom('0.4'),
  mysql: releasesFrom('0.11'),
};

/**
 * Checks current guards against the statements of each release, and the current backend on a release's routines.
 *
 * @param grantRuntime creates a user who may use the present objects but create none, and returns its URL
 */
export function describeSqlRoutines(
  database: SqlDatabase,
  server: SharedServer,
  grantRuntime: (user: string) => Promise<string>,
): void {
  describe.each(releasesFrom('0.1a'))('%s', (release) => {
    it.each([
      ['exclusive', 'exclusive'],
      ['exclusive', 'shared'],
      ['shared', 'exclusive'],
    ] as const)('does not take over an expired %s lease as %s until its guard ends', async (mode, next) => {
      const name = identifier(`guard_${release}`);
      const key = `${mode}:${next}`;
      await using old = await AppProcess.start('locks', release, server, name);
      const locks = new Locks(database.backend(server.url, 2, { name }), { prefix: name });
      await locks.start();
      const connection = await database.connect(server.url);
      try {
        await connection.rows('BEGIN');
        const lease = await beforeExpiry(TTL_MS, async () => {
          const own = await locks.acquire(key, { mode, ttl: TTL_MS, renew: false });
          expect(await connection.rows(`SELECT 1 WHERE ${database.guard(own, { name })}`)).toHaveLength(1);
          return own;
        });
        let isTaken = false;
        const taking = old.do('hold', key, { mode: next, wait: '1m' }).finally(() => (isTaken = true));
        await sleep(TTL_MS + 700);
        expect(isTaken).toBe(false);
        await connection.rows('COMMIT');
        expect((await taking).fence).toBeGreaterThan(lease.fence);
      } finally {
        await connection.end();
        await locks.stop();
      }
    });
  });

  describe.each(releasesFrom('0.1b'))('on the routines of %s', (release) => {
    it.each([
      ['with `create: false`', false],
      ['without the privilege to create routines', true],
    ])('the current version starts, warns if they are outdated, and shares locks %s', async (_, create) => {
      const name = identifier(`previous_${release}_${create}`);
      await using old = await AppProcess.start('locks', release, server, name);
      const url = await grantRuntime(name);
      const fixture = new BackendFixture();
      try {
        const { backend, reports } = await fixture.start(database.backend(url, 2, { name, create }));
        const warnings = WITH_CURRENT_ROUTINES[database.kind].includes(release)
          ? []
          : [expect.stringContaining('Run the migration')];
        expect(reports.map(({ message }) => message)).toEqual(warnings);
        const claim = () => fixture.claim({ key: `${name}:room`, queue: true });
        await backend.release(await granted(backend, claim()));
        // That release had no batch procedure on MySQL.
        if (release !== '0.1b')
          await backend.release(await grantedInBatch(backend, fixture.claim({ key: `${name}:batched` })));
        const first = await granted(backend, claim());
        for (let repeat = 0; repeat < 2; repeat++) expect(await backend.release(first)).toBe('released');

        const grant = await granted(backend, claim());
        expect(await backend.renew([grant])).toEqual(['renewed']);
        const holding = old.do('hold', 'room', { wait: '1m' });
        await until(async () => (await backend.inspect(grant.claim.key))?.waiting === 1, 'the older waiter');
        await backend.release(grant);
        const { id, fence } = await holding;
        const waiting = waitFor(backend, claim());
        await old.do('release', id);
        expect([fence > grant.fence, (await waiting).fence > fence]).toEqual([true, true]);
      } finally {
        await fixture.stopAll();
      }
    });
  });
}
