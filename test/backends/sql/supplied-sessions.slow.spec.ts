/** The limit on a feature's lock waits must leave no trace on the sessions of a supplied pool. */
import { describe, expect, it } from '@jest/globals';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';

function askOn(backend: LockBackend): (text: string, name?: string) => Promise<readonly string[]> {
  const link = backend.link?.() as SqlLink;
  return (text, name = '') => link.ask({ what: 'run a statement', text, values: [], name });
}

describe('a supplied pool', () => {
  it('on PostgreSQL keeps its lock_timeout, and its prepared statements after a failure', async () => {
    const trial = await PostgresFixture.open();
    const pool = new pg.Pool({ connectionString: trial.server.url, max: 1 });
    try {
      const ask = askOn((await trial.connect(postgres(pool, { schema: 'public' }))).backend);
      for (const [own, applied] of [
        ['0', '800ms'],
        ['2s', '2s'],
        ['1min', '800ms'],
      ]) {
        await pool.query(`SET lock_timeout = '${own}'`);
        expect(await ask("SELECT current_setting('lock_timeout')")).toEqual([applied]);
        expect((await pool.query('SHOW lock_timeout')).rows).toEqual([{ lock_timeout: own }]);
      }

      const call = (): Promise<readonly string[]> => ask('SELECT "public"."share"()', 'share');
      const define = (divisor: number): Promise<unknown> =>
        pool.query(
          `CREATE OR REPLACE FUNCTION share() RETURNS text LANGUAGE sql AS 'SELECT (6 / ${divisor})::text'`,
        );
      await expect(call()).rejects.toThrow('does not exist');
      await define(0);
      await expect(call()).rejects.toThrow('division by zero');
      await define(2);
      expect([await call(), await call()]).toEqual([['3'], ['3']]);
      expect((await pool.query('SELECT name FROM pg_prepared_statements')).rows).toContainEqual({
        name: 'share',
      });
    } finally {
      await trial.stopAll();
      await pool.end();
      await trial.close();
    }
  }, 60_000);

  it.each(MYSQL_FLAVORS)(
    'on $name keeps its lock_wait_timeout, also after a failure',
    async ({ start }) => {
      const trial = new MysqlFixture(await start());
      const pool = createPool({ uri: trial.server.url, connectionLimit: 1 });
      const read = 'SELECT CAST(@@SESSION.lock_wait_timeout AS CHAR) AS seconds';
      try {
        const ask = askOn((await trial.connect(mysql(pool))).backend);
        await pool.query(`CREATE PROCEDURE setting() ${read}`);
        await pool.query('SET SESSION lock_wait_timeout = 77');
        expect([await ask(read), await ask('CALL setting()')]).toEqual([['1'], ['1']]);
        await expect(ask('CALL missing()')).rejects.toThrow('does not exist');
        expect((await pool.query(read))[0]).toEqual([{ seconds: '77' }]);
      } finally {
        await trial.stopAll();
        await pool.end();
        await trial.close();
      }
    },
    60_000,
  );
});
