import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createPool } from 'mysql2/promise';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { queryMysql } from '../../support/servers/mysql-database.js';
import { MysqlServer } from '../../support/servers/mysql-server.js';
import { coreOf } from '../../../lib/backends/mysql/driver-internals.js';
import { startError, useLock } from './start-backend.js';

describe('a MariaDB server without TLS', () => {
  let server: MariadbServer;
  beforeAll(async () => {
    server = await MariadbServer.start('--skip-ssl');
  }, 120_000);
  afterAll(() => server.stop());

  it.each([
    'sslaccept=strict',
    'ssl-mode=REQUIRED',
    'sslMode=VERIFY_CA',
    'useSSL=true',
    'tls=true',
    'ssl=true',
    'useSSL=yes',
    'useSSL=false&sslMode=REQUIRED',
    'requireSSL=false&verifyServerCertificate=true',
  ])('is rejected at once with ?%s', async (query) => {
    expect(await startError(mysql(`${server.url}?${query}`))).toMatch(/^denied: .*TLS was requested/);
  });

  it('is used with a warning of each ignored option beside a pool', async () => {
    const [pool, options] = [createPool(server.url), { prefix: 'shop', listen: server.url, create: true }];
    const warnings = await useLock(mysql(pool, options)).finally(() => pool.end());
    expect(warnings.match(/(?<=ignores `)\w+/g)).toEqual(['prefix', 'listen']);
  });

  it('is accepted if TLS is disabled or optional', async () => {
    expect(await useLock(mysql(`${server.url}?ssl-mode=DISABLED`))).toBe('');
    expect(await useLock(mysql(`${server.url}?ssl-mode=PREFERRED`))).toContain('not encrypted');
    expect(await useLock(mysql(`${server.url}?sslaccept=strict`, { ssl: 'false' }))).toContain(
      'not encrypted',
    );
  });

  it.each([
    ['useSSL=no', /^$/],
    ['useSSL=0', /^$/],
    ['sslmode=allow', /not encrypted/],
    ['useSSL=false&verifyServerCertificate=true', /not encrypted/],
    ['ssl-mode=DISABLED&sslaccept=strict', /not encrypted/],
  ])('is accepted with ?%s', async (query, warning) => {
    expect(await useLock(mysql(`${server.url}?${query}`))).toMatch(warning);
  });

  it.each([0, '', NaN])('grants locks with connectionLimit: %p', async (size) => {
    expect(await useLock(mysql(server.url, { connectionLimit: size as number }))).toContain(
      'default pool size',
    );
  });

  it('grants locks through an unlimited user-supplied pool', async () => {
    const pool = createPool({ uri: server.url, connectionLimit: 0 });
    expect(await useLock(mysql(pool)).finally(() => pool.end())).toBe('');
  });

  it('warns of a pool with the configuration of mysql2 2', async () => {
    const pool = createPool(server.url);
    Reflect.deleteProperty(coreOf(pool).config!, 'maxIdle');
    expect(await useLock(mysql(pool)).finally(() => pool.end())).toContain('mysql2 is older than version 3');
  });
});

describe('a MySQL server', () => {
  let server: MysqlServer;
  const urlOf = (user: string): string => `mysql://${user}:pw@${server.address}/shop`;
  beforeAll(async () => {
    server = await MysqlServer.start();
    await queryMysql(server.url, 'CREATE DATABASE shop');
    for (const [user, clause] of Object.entries({ app: '', secure: 'REQUIRE SSL', barred: 'ACCOUNT LOCK' })) {
      await queryMysql(server.url, `CREATE USER ${user} IDENTIFIED BY 'pw' ${clause}`);
      await queryMysql(server.url, `GRANT ALL ON shop.* TO ${user}`);
    }
  }, 120_000);
  afterAll(() => server.stop());

  it('accepts credentials in the query, as JDBC writes them', async () => {
    expect(await useLock(mysql(`mysql://${server.address}/shop?user=app&password=pw`))).toBe('');
  });

  it("logs in with the password option instead of the URL's, whichever is right", async () => {
    expect(await useLock(mysql(`mysql://app:stale@${server.address}/shop`, { password: 'pw' }))).toBe('');
    expect(await startError(mysql(urlOf('app'), { password: 'stale' }))).toMatch(/^denied: .*Access denied/);
  });

  it('is verified as strictly as the URL asks', async () => {
    const [{ folder } = {}] = await queryMysql(server.url, 'SELECT @@datadir AS folder');
    const url = urlOf('secure');
    const ca = `ssl-ca=${String(folder)}/ca.pem`;
    expect(await useLock(mysql(`${url}?ssl-mode=REQUIRED`))).toBe('');
    expect(await useLock(mysql(`${url}?ssl-mode=VERIFY_CA&${ca}`))).toBe('');
    expect(await startError(mysql(`${url}?sslaccept=strict`))).toMatch(
      /^denied: .*is not trusted.*supplies no CA, ssl-mode=REQUIRED/,
    );
    expect(await useLock(mysql(`${url}?sslaccept=strict`, { ssl: { rejectUnauthorized: false } }))).toBe('');
    expect(await startError(mysql(`${url}?ssl-mode=VERIFY_IDENTITY&${ca}`))).toMatch(
      /^denied: .*another host/,
    );
  });

  it('explains the rejection of an account', async () => {
    expect(await startError(mysql(urlOf('secure')))).toContain('REQUIRE SSL');
    expect(await startError(mysql(urlOf('barred')))).toMatch(/^denied: .*may not log in/);
  });

  it('causes a warning if the login depends on its cache', async () => {
    await useLock(mysql(urlOf('app')));
    const pool = createPool(urlOf('app'));
    // The default of mysql2 3.27.
    Object.assign(coreOf(pool).config!.connectionConfig!, { allowPublicKeyRetrieval: false });
    expect(await useLock(mysql(pool)).finally(() => pool.end())).toContain('fail after a server restart');
  });

  it('says so if it requires TLS', async () => {
    const admin = createPool({ uri: server.url, ssl: { rejectUnauthorized: false } });
    await admin.query('SET GLOBAL require_secure_transport = 1');
    try {
      expect(await startError(mysql(server.url))).toMatch(/^denied: .*it requires TLS/);
    } finally {
      await admin.query('SET GLOBAL require_secure_transport = 0');
      await admin.end();
    }
  });
});
