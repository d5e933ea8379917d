import { execFileSync } from 'node:child_process';
import { describe, expect, it } from '@jest/globals';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { migrationOf } from '../../lib/cli/lock-url.js';
import { findProgram } from '../../scripts/servers/programs.mjs';
import { MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { expectEveryFeatureToWork } from './every-feature.js';

describe('with create: false and only the printed SQL', () => {
  it('every feature works on PostgreSQL with the documented grants, and API roles have no access', async () => {
    await using server = await PostgresServer.start();
    const where = { schema: 'locks' };
    await server.query(`CREATE ROLE anon; CREATE ROLE worker LOGIN PASSWORD 'secret'; CREATE SCHEMA locks;
      ALTER DEFAULT PRIVILEGES IN SCHEMA locks GRANT ALL ON TABLES TO anon`);
    for (let run = 0; run < 2; run++) await server.query(await migrationOf('postgres', where));
    expect(await migrationOf('postgres', where, server.url)).toBe('');
    expect(await server.query(`SELECT relname FROM pg_class WHERE relacl::text LIKE '%anon=%'`)).toEqual([]);

    await server.query(`GRANT USAGE ON SCHEMA locks TO worker;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA locks TO worker`);
    const url = Object.assign(new URL(server.url), { username: 'worker', password: 'secret' });
    await expectEveryFeatureToWork(postgres(url.href, { ...where, create: false }));
  });

  it.each(MYSQL_FLAVORS)('every feature works on $name', async ({ start }) => {
    const server = await start();
    try {
      const { hostname, port, username, password, pathname } = new URL(server.url);
      const script = await migrationOf('mysql', {});
      execFileSync(
        findProgram('mariadb') ?? 'mariadb',
        ['-h', hostname, '-P', port || '3306', '-u', username, pathname.slice(1)],
        {
          env: { ...process.env, MYSQL_PWD: decodeURIComponent(password) },
          input: script + script,
        },
      );
      expect(await migrationOf('mysql', {}, server.url)).toBe('');
      await expectEveryFeatureToWork(mysql(server.url, { create: false }));
    } finally {
      await server.stop();
    }
  });
});
