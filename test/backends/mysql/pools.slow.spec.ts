import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { createPool as createCallbackPool, createPoolCluster } from 'mysql2';
import { createConnection, createPool, format, type Pool, type RowDataPacket } from 'mysql2/promise';
import { mysql } from '../../../lib/backends/mysql/index.js';
import type { CoreConnection, MysqlQuery } from '../../../lib/backends/mysql/mysql-client.js';
import { ConnectionGate } from '../../../lib/backends/shared/sql/connection-gate.js';
import { MysqlRequest } from '../../../lib/backends/mysql/mysql-request.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { Locks } from '../../../lib/core/locks.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { checkLockCycle } from '../../support/backends/lock-cycle.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  until,
  untilWoken,
} from '../../support/backends/redis-fixture.js';
import { coreOf } from '../../../lib/backends/mysql/driver-internals.js';
import { DeadConnections } from '../../../lib/backends/shared/sql/dead-connections.js';

/** Simulates another server by rewriting the pool's statements. */
function withRewrite(pool: Pool, search: string, replacement: string): Pool {
  const core = coreOf(pool);
  const getConnection = core.getConnection.bind(core);
  const changed = new WeakSet<CoreConnection>();
  core.getConnection = (callback) =>
    getConnection((error, connection) => {
      if (connection && !changed.has(connection)) {
        changed.add(connection);
        const query = connection.query.bind(connection);
        const reword = (asked: string | MysqlQuery): unknown =>
          typeof asked === 'string'
            ? asked.replace(search, replacement)
            : { ...asked, sql: reword(asked.sql) };
        connection.query = (asked: string | MysqlQuery, ...rest: unknown[]) =>
          Reflect.apply(query, undefined, [reword(asked), ...rest]);
      }
      callback(error, connection);
    });
  return pool;
}

describe('MariaDB pools', () => {
  let trial: MysqlFixture;
  const pools: Pick<Pool, 'end'>[] = [];
  beforeAll(async () => {
    trial = await MysqlFixture.open();
  });
  afterEach(async () => {
    await trial.stopAll();
    await Promise.all(pools.splice(0).map((pool) => pool.end()));
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  const pool = (connectionLimit = 10, options: object = {}): Pool => {
    const made = createPool({ uri: trial.server.url, connectionLimit, ...options });
    pools.push(made);
    return made;
  };
  const callbackPool = (): ReturnType<typeof createCallbackPool> => {
    const made = createCallbackPool({ uri: trial.server.url });
    pools.push(made.promise());
    return made;
  };

  it.each([
    { what: 'a URL', target: () => mysql(trial.server.url) },
    {
      what: 'options',
      target: () => mysql({ host: '127.0.0.1', port: trial.server.port, user: 'root', database: 'locks' }),
    },
    { what: 'a pool of promises', target: () => mysql(pool()) },
    { what: 'a pool of callbacks', target: () => mysql(callbackPool()) },
    { what: 'a pool of one connection', target: () => mysql(pool(1)) },
    {
      what: 'a pool in another time zone, with other types',
      target: () =>
        mysql(
          // A common customization for long strings and booleans.
          pool(2, {
            typeCast: (field: { readonly type: string; buffer(): unknown }, next: () => unknown) =>
              field.type === 'BLOB' || field.type === 'TINY' ? field.buffer() : next(),
            timezone: '+09:00',
            supportBigNumbers: true,
            bigNumberStrings: true,
            rowsAsArray: true,
          }),
        ),
    },
    { what: 'a URL, with raw values', target: () => mysql(trial.server.url, { typeCast: false }) },
    { what: 'a pool with raw values', target: () => mysql(pool(2, { typeCast: false })) },
    { what: 'a pool with nested rows', target: () => mysql(pool(2, { nestTables: true })) },
  ])('can be configured with $what', async ({ target }) => {
    const { backend, reports } = await trial.connect(target());
    await checkLockCycle(trial, backend);
    expect(await backend.nodes()).toEqual([
      {
        node: `127.0.0.1:${trial.server.port}`,
        role: 'primary',
        state: 'up',
        latencyMs: expect.any(Number),
        version: expect.stringMatching(/^\d+\.\d+\.\d+/),
      },
    ]);
    expect(reports).toEqual([]);
  });

  it('name a queryFormat that leaves positional placeholders unfilled', async () => {
    await trial.connect(mysql(pool(2)));
    const queryFormat = (sql: string): string => sql;
    for (const target of [mysql(pool(2, { queryFormat })), mysql(trial.server.url, { queryFormat })]) {
      const { certainty, message } = await failureOf(trial.connect(target));
      expect([certainty, message]).toEqual(['denied', expect.stringContaining('queryFormat')]);
    }
  });

  it('accept a queryFormat that fills them, and do not blame it for another syntax error', async () => {
    const queryFormat = (sql: string, values: string[]): string => format(sql, values);
    const { backend } = await trial.connect(mysql(pool(2, { queryFormat })));
    await granted(backend, trial.claim());
    const broken = withRewrite(pool(2, { queryFormat }), 'SELECT VERSION', 'SELEC VERSION');
    expect((await failureOf(trial.connect(mysql(broken)))).message).not.toContain('queryFormat');
  });

  it('support servers that report read_only as a word, as MariaDB 12 does', async () => {
    const mine = withRewrite(pool(2), '@@read_only', "IF(@@read_only, 'ON', 'OFF')");
    const { backend } = await trial.connect(mysql(mine));
    expect(await backend.nodes()).toMatchObject([{ role: 'primary', state: 'up' }]);
    await trial.server.query('SET GLOBAL read_only = 1');
    try {
      expect(await backend.nodes()).toMatchObject([{ role: 'replica', state: 'down' }]);
    } finally {
      await trial.server.query('SET GLOBAL read_only = 0');
    }
  });

  it('support servers that reject named locks, as strict Galera does', async () => {
    const strict = withRewrite(pool(2), 'SELECT GET_LOCK(', 'SELECT prohibited(');
    const { backend } = await trial.connect(mysql(strict, { name: 'strict' }));
    expect(await backend.release(await granted(backend, trial.claim()))).toBe('released');
  });

  it('cannot be replaced by a connection or a PoolCluster', async () => {
    const one = await createConnection({ uri: trial.server.url });
    expect(() => mysql(one as never)).toThrow('mysql() received a single connection, but locks need a pool');
    await one.end();
    expect(() => mysql(createPoolCluster() as never)).toThrow('mysql() received a PoolCluster');
  });

  it('of size one do not deadlock, because waiters and holders keep no connection', async () => {
    const mine = pool(1);
    const locks = new Locks(mysql(mine), { prefix: 'p' });
    await locks.start();
    const lease = await locks.acquire('k');
    const waiter = locks.acquire('k', { wait: '5s' });
    await until(async () => (await locks.inspect('k')) !== null, 'the state');
    await mine.query('SELECT 1');
    await lease.release();
    await (await waiter).release();
    await locks.stop();
  });

  it('stay open with unchanged session settings if user-supplied', async () => {
    const mine = pool(1);
    await mine.query(`SET SESSION innodb_lock_wait_timeout = 7, SESSION group_concat_max_len = 999`);
    const { backend } = await trial.connect(mysql(mine));
    const grant = await granted(backend, trial.claim());
    const waiting = trial.claim({ queue: true });
    await busy(backend, waiting);
    await backend.heartbeatWaiters?.([waiting]);
    await backend.renew([grant]);
    await backend.release(grant);
    await backend.stop();
    const [rows] = await mine.query<RowDataPacket[]>(
      'SELECT @@innodb_lock_wait_timeout AS wait, @@group_concat_max_len AS longest, @@tx_isolation AS isolation',
    );
    expect(rows).toEqual([{ wait: 7, longest: 999, isolation: 'REPEATABLE-READ' }]);
  });

  it.each([
    {
      what: 'that takes no prepared statements',
      harm: 'SET GLOBAL max_prepared_stmt_count = 0',
      repair: 'SET GLOBAL max_prepared_stmt_count = DEFAULT',
    },
    {
      what: 'whose sessions begin without autocommit',
      harm: 'SET GLOBAL autocommit = 0',
      repair: 'SET GLOBAL autocommit = 1',
    },
    {
      what: 'that lets statements wait for a row for ever',
      harm: 'SET GLOBAL innodb_lock_wait_timeout = 100000000',
      repair: 'SET GLOBAL innodb_lock_wait_timeout = DEFAULT',
    },
    {
      what: 'with NO_BACKSLASH_ESCAPES and ANSI_QUOTES',
      harm: `SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES,PIPES_AS_CONCAT'`,
      repair: 'SET GLOBAL sql_mode = DEFAULT',
    },
    {
      what: 'in Oracle mode',
      harm: `SET GLOBAL sql_mode = 'ORACLE'`,
      repair: 'SET GLOBAL sql_mode = DEFAULT',
    },
    {
      what: 'that chains transactions',
      harm: 'SET GLOBAL completion_type = 1',
      repair: 'SET GLOBAL completion_type = DEFAULT',
    },
    {
      what: 'that disconnects after each transaction',
      harm: 'SET GLOBAL completion_type = 2',
      repair: 'SET GLOBAL completion_type = DEFAULT',
    },
  ])('work on a server $what', async ({ harm, repair }) => {
    await trial.server.query(harm);
    // A new name, so that schema creation is covered too.
    const name = `made_${randomBytes(4).toString('hex')}`;
    try {
      const { backend } = await trial.connect(mysql(trial.server.url, { name }));
      const { backend: another } = await trial.connect(mysql(trial.server.url, { name }));
      for (let n = 0; n < 3; n++) {
        const grant = await granted(backend, trial.claim());
        const next = trial.claim({ queue: true });
        const listener = listenTo(await busy(another, next));
        expect(await backend.renew([grant])).toEqual(['renewed']);
        expect(await another.heartbeatWaiters?.([next])).toEqual([false]);
        expect(await backend.release(grant)).toBe('released');
        await until(() => listener.hints === 1, 'the hint');
        await another.abandon(next);
        await another.release(await granted(another, trial.claim()));
      }
      const row = await pool().getConnection();
      await row.query('START TRANSACTION');
      await row.query(`SELECT 1 FROM ${name}_lock FOR UPDATE`);
      expect(await failureOf(backend.claim(trial.claim()))).toMatchObject({ certainty: 'denied' });
      await row.query('ROLLBACK');
      row.release();
    } finally {
      await trial.server.query(repair);
    }
  });

  it('rarely deadlock when waiters send heartbeats for many locks', async () => {
    const services = Array.from(
      { length: 6 },
      () => new Locks(mysql(trial.server.url), { prefix: 'interlock' }),
    );
    for (const locks of services) await locks.start();
    const deadlocks = async (): Promise<number> => {
      const [row] = await trial.server.query(`SHOW GLOBAL STATUS LIKE 'Innodb_deadlocks'`);
      return Number(row?.['Value']);
    };
    const before = await deadlocks();
    const endMs = performance.now() + 3_000;
    const takeTurns = async (locks: Locks, key: string): Promise<void> => {
      while (performance.now() < endMs)
        await locks.using(key, { wait: '4m' }, () => sleep(50 + Math.random() * 100));
    };
    const keys = Array.from({ length: 20 }, (_, nth) => `k${nth}`);
    await Promise.all(services.flatMap((locks) => keys.map((key) => takeTurns(locks, key))));
    expect((await deadlocks()) - before).toBeLessThan(5);
    await Promise.all(services.map((locks) => locks.stop()));
  });

  it('work without autocommit if user-supplied', async () => {
    const mine = pool(1);
    await mine.query('SET SESSION autocommit = 0');
    const { backend } = await trial.connect(mysql(mine));
    for (let n = 0; n < 3; n++) {
      const grant = await granted(backend, trial.claim());
      expect((await backend.inspect('trial:key'))?.holders).toHaveLength(1);
      expect(await backend.release(grant)).toBe('released');
    }
  });

  it('read current data and leave no transaction open without autocommit', async () => {
    const mine = pool(1);
    await mine.query('SET SESSION autocommit = 0');
    const { backend } = await trial.connect(mysql(mine));
    const { backend: another } = await trial.connect();
    const isOpen = async (): Promise<unknown> => {
      const [[row]] = await mine.query<RowDataPacket[]>('SELECT @@in_transaction AS isOpen');
      return row?.['isOpen'];
    };
    expect(await backend.inspect('trial:key')).toBeNull();
    const grant = await granted(another, trial.claim());
    expect((await backend.inspect('trial:key'))?.holders).toHaveLength(1);
    expect(await isOpen()).toBe(0);
    const listener = listenTo(await busy(backend, trial.claim({ queue: true })));
    await another.release(grant);
    expect(await untilWoken(listener)).toBe(1);
    expect(await isOpen()).toBe(0);
  });

  it('keep using the initial database after a session switches to another', async () => {
    const mine = pool(1);
    const { backend } = await trial.connect(mysql(mine));
    await trial.server.query('CREATE DATABASE elsewhere');
    await trial.connect(mysql(trial.server.urlOf('root', 'elsewhere')));
    await mine.query('USE elsewhere');
    await granted(backend, trial.claim());
    expect((await backend.inspect('trial:key'))?.holders).toHaveLength(1);
    await busy((await trial.connect()).backend, trial.claim());
    await trial.server.query('DROP DATABASE elsewhere');
  });

  it('discard a connection whose server has become read-only', async () => {
    await trial.connect();
    await trial.server.query(`CREATE USER rita IDENTIFIED BY 'right'`);
    await trial.server.query('GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON locks.* TO rita');
    const { backend } = await trial.connect(mysql(trial.server.urlOf('rita:right')));
    const connection = async (): Promise<unknown> => {
      const rows = await trial.server.query(
        `SELECT id FROM information_schema.processlist WHERE user = 'rita'`,
      );
      expect(rows.length).toBeLessThan(2);
      return rows[0]?.['id'];
    };
    const before = await connection();
    await trial.server.query('SET GLOBAL read_only = 1');
    try {
      expect((await failureOf(backend.claim(trial.claim()))).message).toContain(
        'it is read-only, possibly a replica',
      );
    } finally {
      await trial.server.query('SET GLOBAL read_only = 0');
    }
    await granted(backend, trial.claim());
    expect(await connection()).not.toBe(before);
  });

  it('reject the request and keep the connection when mysql2 cannot send a statement', async () => {
    const mine = pool(1);
    const gate = new ConnectionGate<CoreConnection>(systemClock, {
      checkOut: ({ onConnection }) =>
        coreOf(mine).getConnection((_, connection) => onConnection(connection!)),
      isAtLimit: () => false,
      size: 1,
      maxWaitMs: 5_000,
      findRunning: async () => [],
      hasIdle: () => true,
      warn: () => undefined,
    });
    const dead = new DeadConnections<CoreConnection>(systemClock, 1, 2_000);
    const desk = { gate, clock: systemClock, dead, reading: undefined, setUp: undefined };
    const { result } = new MysqlRequest(desk, { sql: 'SELECT ?', values: [undefined], prepared: true });
    await expect(result).rejects.toThrow('Bind parameters must not contain undefined');
    await mine.query('SELECT 1');
  });

  it('close all connections at shutdown if the backend owns them', async () => {
    await until(async () => (await trial.connections()) === 0, 'the end of all connections');
    const { backend } = await trial.connect();
    await granted(backend, trial.claim());
    expect(await trial.connections()).toBeGreaterThan(0);
    await backend.stop();
    await until(async () => (await trial.connections()) === 0, 'the end of our connections');
  });

  it('discard broken connections', async () => {
    const { backend } = await trial.connect(mysql(pool()));
    const grant = await granted(backend, trial.claim());
    expect(await trial.server.terminate()).toBeGreaterThan(0);
    const settled = await Promise.allSettled(Array.from({ length: 5 }, () => backend.renew([grant])));
    for (const one of settled)
      if (one.status === 'rejected') expect(one.reason).toMatchObject({ certainty: 'unknown' });
    await until(
      () =>
        backend.renew([grant]).then(
          ([outcome]) => outcome === 'renewed',
          () => false,
        ),
      'a connection that works',
    );
  });

  it('keep a lease whose row is locked, and renew the others', async () => {
    const { backend } = await trial.connect();
    const grant = await granted(backend, trial.claim());
    const other = await granted(backend, trial.claim({ key: 'trial:other', ttlMs: 8_000 }));
    const connection = await pool().getConnection();
    await connection.query('BEGIN');
    await connection.query(`SELECT 1 FROM interlock_lock WHERE \`key\` = 'trial:key' FOR UPDATE`);
    const { message, certainty } = await failureOf(backend.claim(trial.claim({ queue: true })));
    expect(certainty).toBe('denied');
    expect(message).toMatch(
      /a required table is blocked.* another transaction has locked the row of the lock: end that transaction/,
    );
    expect(await backend.renew([grant, other])).toEqual(['unknown', 'renewed']);
    await connection.query('ROLLBACK');
    connection.release();
    expect(await backend.renew([grant])).toEqual(['renewed']);
  });
});
