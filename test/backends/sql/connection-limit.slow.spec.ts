import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { SQL_DATABASES } from '../../support/backends/sql-databases.js';
import { until } from '../../support/until.js';

const POOL_SIZE = 10;
const ADMIN = {
  postgres: {
    create: (user: string) => [`CREATE ROLE ${user} LOGIN IN ROLE postgres`],
    limit: (user: string, limit: number) => `ALTER ROLE ${user} CONNECTION LIMIT ${limit}`,
    connections: (user: string) => `SELECT 1 FROM pg_stat_activity WHERE usename = '${user}'`,
    sleep: 'SELECT pg_sleep(0.4)::text',
  },
  mysql: {
    create: (user: string) => [`CREATE USER ${user}`, `GRANT ALL ON *.* TO ${user}`],
    limit: (user: string, limit: number) => `ALTER USER ${user} WITH MAX_USER_CONNECTIONS ${limit}`,
    connections: (user: string) => `SELECT 1 FROM information_schema.processlist WHERE user = '${user}'`,
    sleep: 'SELECT SLEEP(0.4)',
  },
};

describe.each(SQL_DATABASES)('at the connection limit of $name', (database) => {
  const admin = ADMIN[database.kind];
  let trial: Awaited<ReturnType<typeof database.open>>;
  let endPool: (() => Promise<void>) | undefined;
  beforeAll(async () => {
    trial = await database.open();
    // As the owner, so that both users can use the tables.
    await trial.connect();
    await trial.stopAll();
  });
  afterEach(async () => {
    await trial.stopAll();
    await endPool?.();
    endPool = undefined;
  });
  afterAll(() => trial.close());

  const limitedUrl = async (user: string): Promise<string> => {
    for (const sql of [...admin.create(user), admin.limit(user, 3)]) await trial.server.query(sql);
    const url = new URL(trial.server.url);
    url.username = user;
    return url.href;
  };
  const burst = (backend: LockBackend): Promise<string[]> =>
    Promise.all(
      Array.from({ length: POOL_SIZE + 2 }, async (_, n) =>
        backend.release(await granted(backend, trial.claim({ key: `trial:${n}` }))),
      ),
    );
  /** The pool grows only while requests wait. */
  const slowBurst = (backend: LockBackend): Promise<unknown> => {
    const link = backend.link?.() as SqlLink;
    const step = { what: 'sleep', text: admin.sleep, values: [] };
    return Promise.all(Array.from({ length: POOL_SIZE }, () => link.ask(step)));
  };

  it('requests share the open connections, and the pool grows once the limit is raised', async () => {
    const { backend, reports } = await trial.connect(database.backend(await limitedUrl('ann'), POOL_SIZE));
    await slowBurst(backend);
    for (let round = 0; round < 3; round++)
      expect(new Set(await burst(backend))).toEqual(new Set(['released']));
    expect(reports.filter(({ message }) => message.includes('requests share the open ones'))).toHaveLength(1);
    await trial.server.query(admin.limit('ann', 50));
    await until(
      async () => {
        await slowBurst(backend);
        // The statements of features leave one connection to the locks.
        return (await trial.server.query(admin.connections('ann'))).length >= POOL_SIZE - 1;
      },
      'a full pool',
      undefined,
      300,
    );
  });

  it('requests share the open connections of a supplied pool', async () => {
    const { backend, end } = database.onUserPool(await limitedUrl('bob'), POOL_SIZE);
    endPool = end;
    await trial.connect(backend);
    expect(new Set(await burst(backend))).toEqual(new Set(['released']));
  });
});
