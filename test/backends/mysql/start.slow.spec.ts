import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { createPool, type PoolConnection } from 'mysql2/promise';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { migration, migrationStatements, mysql } from '../../../lib/backends/mysql/index.js';
import { LockConfigurationError } from '../../../lib/common/errors/errors.js';
import { Locks } from '../../../lib/core/locks.js';
import { blocksOf, textOf } from '../../docs/pages.js';
import { freePort } from '../../support/network/ports.js';
import { findProgram } from '../../../scripts/servers/programs.mjs';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { busy, failureOf, granted, until } from '../../support/backends/redis-fixture.js';
import { untilReady } from '../../support/until.js';

/** Names that are unlikely to exist on an external server. */
const ANN = 'interlock_ann';
const BOB = 'interlock_bob';
const APP = 'interlock_app';
const SCHEMA = 'interlock_own';

describe.each(MYSQL_FLAVORS)('startup on $name', ({ name: flavor, start }) => {
  let trial: MysqlFixture;
  const dropUsers = (): Promise<unknown> => trial.server.query(`DROP USER IF EXISTS ${ANN}, ${BOB}, ${APP}`);
  beforeAll(async () => {
    trial = new MysqlFixture(await start());
    await dropUsers();
    await trial.server.query(`CREATE USER ${ANN} IDENTIFIED BY 'right'`);
    await trial.server.query(`CREATE USER ${BOB} IDENTIFIED BY 'right'`);
    const [row] = await trial.server.query('SELECT DATABASE() AS name');
    await trial.server.query(`GRANT SELECT ON ${String(row?.['name'])}.* TO ${BOB}`);
  });
  afterEach(() => trial.stopAll());
  afterAll(async () => {
    await dropUsers();
    await trial.close();
  });

  const refusal = async (backend: LockBackend): Promise<string> => {
    const { message, certainty } = await failureOf(trial.connect(backend));
    // These failures are retryable.
    expect(certainty).toBe(
      /cannot be reached|it is read-only|connection limit/.test(message) ? 'unknown' : 'denied',
    );
    return message;
  };

  it('reports an unreachable server', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    expect(await refusal(mysql(`mysql://${address}/none`))).toBe(
      `MySQL at ${address} cannot be reached (connect ECONNREFUSED ${address}): start it, or correct the address given to mysql().`,
    );
  });

  it('reports a failed login without revealing the password', async () => {
    const failure: unknown = await trial
      .connect(mysql(trial.server.urlOf(`${ANN}:wr0ng`)))
      .catch((error: unknown) => error);
    expect(String(failure)).toContain('cannot be used: the user name or the password is wrong (');
    expect(inspect(failure, { depth: 9 })).not.toContain('wr0ng');
  });

  it('reports a missing, unspecified or inaccessible database', async () => {
    expect(await refusal(mysql(trial.server.urlOf('root', 'none')))).toContain('there is no such database (');
    expect(await refusal(mysql(trial.server.urlOf('root', '')))).toContain('no database is selected');
    expect(await refusal(mysql(trial.server.urlOf(`${ANN}:right`)))).toContain(
      'the user lacks a required privilege (',
    );
    expect(await refusal(mysql(trial.server.urlOf(`${BOB}:right`)))).toContain(
      'the user lacks a required privilege (',
    );
  });

  it('reports missing privileges on existing tables', async () => {
    await trial.connect();
    await trial.server.query(`GRANT SELECT, INSERT, UPDATE, EXECUTE ON *.* TO ${BOB}`);
    expect(await refusal(mysql(trial.server.urlOf(`${BOB}:right`)))).toMatch(
      /the user lacks a required privilege \(.*DELETE command denied/,
    );
  });

  it('reports a read-only server', async () => {
    await trial.connect();
    await trial.server.query('SET GLOBAL read_only = 1');
    try {
      expect(await refusal(mysql(trial.server.url))).toContain(
        'cannot be used: it is read-only, possibly a replica: connect to the primary.',
      );
    } finally {
      await trial.server.query('SET GLOBAL read_only = 0');
    }
  });

  it('reports the connection limit', async () => {
    const [row] = await trial.server.query('SELECT @@max_connections AS usual');
    await trial.server.query('SET GLOBAL max_connections = 30');
    const many = createPool({ uri: trial.server.url, connectionLimit: 100 });
    const taken: PoolConnection[] = [];
    // Connections of earlier tests close with a delay, so one refusal is not enough.
    for (let refused = 0; refused < 3;) {
      try {
        taken.push(await many.getConnection());
      } catch {
        refused++;
        await sleep(100);
      }
    }
    try {
      expect(await refusal(mysql(trial.server.url))).toContain('it has reached its connection limit');
    } finally {
      for (const one of taken) one.release();
      // Uses an existing connection.
      await many.query(`SET GLOBAL max_connections = ${String(row?.['usual'])}`);
      await many.end();
    }
  });

  it('reports missing tables with create: false, and succeeds after the migration', async () => {
    const backend = (): LockBackend => mysql(trial.server.url, { name: 'migrated', create: false });
    expect(await refusal(backend())).toContain('run the migration');
    for (const sql of migrationStatements({ name: 'migrated' })) await trial.server.query(sql);
    await granted((await trial.connect(backend())).backend, trial.claim());
    for (const sql of migrationStatements({ name: 'migrated' })) await trial.server.query(sql);
    await busy((await trial.connect(backend())).backend, trial.claim());
  });

  it('has a migration that the command line client understands', async () => {
    const { hostname, port, username, password, pathname } = new URL(trial.server.url);
    const given = ['-h', hostname, '-P', port || '3306', '-u', username, pathname.slice(1)];
    const env = { ...process.env, MYSQL_PWD: decodeURIComponent(password) };
    await new Promise<void>((resolve, reject) => {
      const client = execFile(findProgram('mariadb') ?? 'mariadb', given, { env }, (error) =>
        error ? reject(new Error(error.message)) : resolve(),
      );
      client.stdin?.end(migration({ name: 'by_hand' }));
    });
    await granted(
      (await trial.connect(mysql(trial.server.url, { name: 'by_hand', create: false }))).backend,
      trial.claim(),
    );
  });

  it('creates the tables once when eight processes start concurrently', async () => {
    const backends = Array.from({ length: 8 }, () => mysql(trial.server.url, { name: 'herd' }));
    const [first, ...others] = await Promise.all(backends.map((backend) => trial.connect(backend)));
    await granted(first!.backend, trial.claim());
    for (const { backend } of others) await busy(backend, trial.claim());
  });

  it('recreates dropped tables whose procedures remain', async () => {
    const backend = (create = true): LockBackend => mysql(trial.server.url, { name: 'dropped', create });
    await trial.connect(backend());
    await trial.stopAll();
    await trial.server.query(
      'DROP TABLE dropped_holder, dropped_waiter, dropped_lock, dropped_gone, dropped_floor',
    );
    expect(await refusal(backend(false))).toContain('run the migration');
    await granted((await trial.connect(backend())).backend, trial.claim());
  });

  it('tells missing procedures from missing tables, as after a plain mysqldump', async () => {
    const backend = (create: boolean): LockBackend => mysql(trial.server.url, { name: 'dumped', create });
    expect(await refusal(backend(false))).toContain('the lock tables are missing');
    const { backend: running } = await trial.connect(backend(true));
    const grant = await granted(running, trial.claim());
    await trial.server.query('DROP PROCEDURE dumped_renew_v11');
    await expect(running.renew([grant])).rejects.toThrow('the lock routines are missing');
    expect(await refusal(backend(false))).toMatch(
      /the lock routines are missing .* mysqldump without --routines/,
    );
  });

  /** Creates a user without administrative privileges, and returns its URL for a password. */
  async function createApp(): Promise<(password: string) => string> {
    await trial.server.query(`DROP USER IF EXISTS ${APP}`);
    await trial.server.query(`CREATE USER ${APP} IDENTIFIED BY 'old'`);
    await trial.server.query(`GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON *.* TO ${APP}`);
    await trial.connect();
    return (password) => trial.server.urlOf(`${APP}:${password}`);
  }

  it.each([
    [false, /after an upgrade of this library .*: run the migration, or start once with `create: true`/],
    [true, /have an administrator run the output of `npx nestjs-interlock sql mysql --name old_true`/],
  ])(
    'refuses outdated routines that it may not replace with create: %s, until the migration',
    async (create, remedy) => {
      const name = `old_${create}`;
      const url = (await createApp())('old');
      for (const sql of migrationStatements({ name }))
        await trial.server.query(sql.replaceAll('_v11`', '_v10`'));

      const message = await refusal(mysql(url, { name, create }));
      expect(message).toContain('the lock routines are missing in the database');
      expect(message).toMatch(remedy);
      for (const sql of migrationStatements({ name })) await trial.server.query(sql);
      await granted((await trial.connect(mysql(url, { name, create }))).backend, trial.claim());
    },
  );

  it('creates a missing schema, also concurrently and after it was dropped', async () => {
    const backend = (create = true): LockBackend => mysql(trial.server.url, { schema: SCHEMA, create });
    const locks = new Locks(backend(), { prefix: 'interlock', ttl: 300, callTimeout: '5s' });
    const work = (): Promise<boolean> => locks.using('a', { ttl: '30s', wait: 0 }, () => true);
    try {
      expect(await refusal(backend(false))).toMatch(/CREATE DATABASE .* Then run the migration/);
      await Promise.all([locks.start(), trial.connect(backend())]);
      await trial.server.query(`DROP DATABASE ${SCHEMA}`);
      await expect(work()).rejects.toThrow('before the missing objects are recreated');
      await untilReady(() => work().catch(() => false), 'a lock is granted');
    } finally {
      await locks.stop();
      await trial.server.query(`DROP DATABASE IF EXISTS ${SCHEMA}`);
    }
  });

  it('gives the statements for a schema that the user may not create', async () => {
    const backend = (): LockBackend => mysql(trial.server.urlOf(`${ANN}:right`, ''), { schema: SCHEMA });
    const [, statements = ''] = (await refusal(backend())).split('Have an administrator run: ');
    try {
      for (const sql of statements.split(';').slice(0, -1)) await trial.server.query(sql);
      await granted((await trial.connect(backend())).backend, trial.claim());
    } finally {
      await trial.server.query(`DROP DATABASE IF EXISTS ${SCHEMA}`);
    }
  });

  it('names a password function as the cause of a failed login', async () => {
    const urlWith = await createApp();
    expect(await refusal(mysql(urlWith(''), { password: (() => 'old') as never }))).toBe(
      'Cannot log in at the address given to mysql(): `password` is a function, which mysql() does not call: pass a string.',
    );
    const pool = createPool({ uri: urlWith(''), password: (() => 'old') as never });
    expect(await refusal(mysql(pool)).finally(() => pool.end())).toContain('`password` is a function');
  });

  it('admits old and new instances during the password rotation of the manual', async () => {
    const urlWith = await createApp();
    const recipe = blocksOf(textOf('docs/backends/mysql.md'), 'sql').find((sql) =>
      sql.startsWith(`-- ${flavor}`),
    );
    const [before = '', after = ''] = recipe!.replaceAll('USER app', `USER ${APP}`).split(';');
    await trial.server.query(before);
    for (const password of ['old', 'new']) await trial.connect(mysql(urlWith(password)));
    await trial.server.query(after);
    await trial.connect(mysql(urlWith('new')));
    expect(await refusal(mysql(urlWith('old')))).toContain('the password is wrong');
  });

  // MariaDB has no such mode.
  if (flavor === 'MySQL')
    it('is retried until the offline mode ends', async () => {
      const locks = new Locks(mysql((await createApp())('old')), { prefix: 'interlock', startTimeout: '2m' });
      const errors: string[] = [];
      locks.events$.subscribe((event) => event.type === 'backend-error' && errors.push(event.error.message));
      await trial.server.query('SET GLOBAL offline_mode = ON');
      const starting = locks.start();
      try {
        await Promise.race([starting, until(() => errors.length > 0, 'the first attempt')]);
      } finally {
        await trial.server.query('SET GLOBAL offline_mode = OFF');
      }
      await starting.finally(() => locks.stop());
      expect(errors[0]).toContain('it is in offline mode');
    });

  it('rejects invalid settings before connecting', () => {
    expect(() => mysql({ schema: 'a`; DROP' })).toThrow(LockConfigurationError);
    expect(() => mysql({ name: 'Locks' })).toThrow('name is "Locks"; use 1 to 40 lowercase letters');
    expect(() => migration({ schema: '' })).toThrow('schema is ""');
  });
});

describe('startup on MariaDB with a binary log', () => {
  let trial: MysqlFixture;
  beforeAll(async () => {
    trial = await MysqlFixture.open('--log-bin', '--server-id=1', '--binlog-format=STATEMENT');
  });
  afterAll(() => trial.close());

  it('rejects binlog_format=STATEMENT and accepts ROW and MIXED', async () => {
    const { message, certainty } = await failureOf(trial.connect());
    expect(certainty).toBe('denied');
    expect(message).toContain('it uses statement-based logging (binlog_format = STATEMENT)');
    for (const format of ['MIXED', 'ROW']) {
      await trial.server.query(`SET GLOBAL binlog_format = ${format}`);
      const { backend } = await trial.connect();
      expect(await backend.release(await granted(backend, trial.claim()))).toBe('released');
    }
  });
});
