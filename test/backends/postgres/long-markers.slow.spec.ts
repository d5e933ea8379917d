import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { until } from '../../support/until.js';

const DAY_MS = 86_400_000;

describe('a PostgreSQL linger period of more than 24 days', () => {
  let fixture: PostgresFixture;
  beforeAll(async () => {
    fixture = await PostgresFixture.open();
  });
  afterAll(() => fixture.close());

  it.each(['exclusive', 'shared'] as const)('applies only to its own %s lease', async (mode) => {
    const pool = new pg.Pool({ connectionString: fixture.server.url });
    const { backend } = await fixture.connect(postgres(pool, { schema: 'public' }));
    const claim = () => fixture.claim({ key: `trial:${mode}`, mode, ttlMs: 60_000 });
    const days = async () =>
      (await backend.inspect(`trial:${mode}`))?.holders.map(({ expiresInMs }) =>
        Math.round(expiresInMs / DAY_MS),
      );
    try {
      const evicted = await granted(backend, claim());
      await backend.evict(evicted.claim.key);
      const grant = await granted(backend, claim());
      expect([await backend.release(evicted, 90 * DAY_MS), await days()]).toEqual(['gone', [0]]);
      expect([await backend.release(grant, 30 * DAY_MS), await days()]).toEqual(['released', [30]]);
    } finally {
      await backend.stop();
      await pool.end();
    }
  });

  it('is completed in the background if its second statement fails', async () => {
    const locks = new LockService(postgres(fixture.server.url, { schema: 'public' }), {
      prefix: 'interlock',
      callTimeout: '20s',
    });
    try {
      await locks.start();
      await fixture.server.query(`CREATE SEQUENCE attempts;
        ALTER TABLE interlock_lock ADD CHECK (
          CASE WHEN lease_until > now() + interval '60 days' THEN nextval('attempts') > 1 ELSE true END)`);
      expect(await locks.once('receipt', { within: '90d' }, () => 'ran')).toBe('ran');
      const isComplete = async () => Number((await locks.inspectOnce('receipt'))?.expiresInMs) > 89 * DAY_MS;
      await until(isComplete, 'the extension');
      expect(await fixture.server.query('SELECT FROM attempts WHERE last_value > 1')).toHaveLength(1);
    } finally {
      await locks.stop();
    }
  });
});
