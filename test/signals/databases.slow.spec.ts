import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { SignalService } from 'nestjs-interlock/signals';
import { failure } from '../support/failure.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { Pgbouncer } from '../support/servers/pgbouncer.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { MysqlProxyConnection, PostgresProxyConnection } from '../support/network/sql-protocol.js';
import { until } from '../support/until.js';
import { nth, FaultProxy, type ProxyProtocol } from '../support/network/fault-proxy.js';
import { variants } from '../support/variants.js';

// the logged failures are intentional
Logger.overrideLogger(false);

interface Database {
  readonly name: string;
  readonly line: ProxyProtocol;
  readonly start: () => Promise<PostgresServer | MariadbServer>;
  /** Makes each such change of that table take half a second. */
  readonly slowDown: (change: string, table: string) => string;
  readonly sleepers: string;
  readonly backend: (url: string, options?: { name?: string; create?: boolean }) => LockBackend;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    line: PostgresProxyConnection,
    start: () => PostgresServer.start(),
    backend: publicPostgres,
    slowDown: (change, table) => `
      CREATE FUNCTION ${table}_slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.5); RETURN NULL; END';
      CREATE TRIGGER slow AFTER ${change} ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}_slow()`,
    sleepers: "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
  },
  {
    name: 'MariaDB',
    line: MysqlProxyConnection,
    start: () => MariadbServer.start(...AS_MYSQL),
    backend: mysql,
    slowDown: (change, table) =>
      `CREATE TRIGGER ${table}_slow AFTER ${change} ON ${table} FOR EACH ROW SET @slept = SLEEP(0.5)`,
    sleepers: "SELECT id FROM information_schema.processlist WHERE info LIKE 'SET @slept%'",
  },
];

const closers: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

let prefixes = 0;

async function replica(by: LockBackend, prefix: string): Promise<SignalService> {
  const locks = new LockService(by, { prefix, callTimeout: '2s' });
  const signals = new SignalService(locks);
  closers.push(
    () => locks.stop(),
    () => signals.stop(),
  );
  await signals.onModuleInit();
  return signals;
}

/** Resolves when all earlier waits are registered. */
async function settled(...services: readonly SignalService[]): Promise<void> {
  for (const signals of services) await signals.tryWait('nothing', { timeout: 0 });
}

// CI's sample is MariaDB, because it runs the suite in `stores` on PostgreSQL.
describe.each(variants(DATABASES, -1))('signals on $name', ({ line, start, backend, slowDown, sleepers }) => {
  let server: PostgresServer | MariadbServer;
  let prefix: string;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  const wired = async (): Promise<{ signals: SignalService; wire: FaultProxy }> => {
    const wire = await FaultProxy.to(server.port, Math.random, line);
    closers.push(() => wire.stop());
    const url = server.url.replace(`:${server.port}/`, `:${wire.port}/`);
    return { signals: await replica(backend(url), prefix), wire };
  };
  const several = (count: number): ReturnType<typeof Promise.all<ReturnType<typeof wired>[]>> => {
    prefix = `faults-${++prefixes}`;
    return Promise.all(Array.from({ length: count }, wired));
  };

  it('create their tables when many instances start concurrently', async () => {
    const all = await Promise.all(
      Array.from({ length: 6 }, () => replica(backend(server.url, { name: 'many' }), 'many')),
    );
    const heard = all.map((signals) => signals.wait('start', { timeout: '30s' }));
    await settled(...all);
    await all[0]?.broadcast('start');
    expect(await Promise.all(heard)).toHaveLength(6);
  });

  it('print the DDL if a table is missing and may not be created', async () => {
    await replica(backend(server.url, { name: 'migrated' }), 'migrated');
    await server.query('DROP TABLE migrated_signal_wait_v1');
    const begin = (): Promise<SignalService> =>
      replica(backend(server.url, { name: 'migrated', create: false }), 'migrated');
    const { message } = (await failure(begin())) as Error;
    const [, definition = ''] = /If it is missing, run this: (CREATE TABLE .*)$/s.exec(message) ?? [];
    await server.query(definition);
    expect(await (await begin()).broadcast('x')).toBe(0);
  });

  it('are delivered once and confirmed, whichever response is lost', async () => {
    const scenario = async (victim: 0 | 1, n: number): Promise<void> => {
      const replicas = await several(2);
      const [one, two] = replicas.map(({ signals }) => signals) as [SignalService, SignalService];
      const heard: unknown[] = [];
      const waits = ['all', 'one'].map(async (name) => {
        heard.push((await one.wait(name, { timeout: '20s' })).data);
        // the outcome may be unknown if this was the lost response
        const more = await one.tryWait(name, { timeout: '1s' }).catch(() => null);
        if (more) heard.push(more);
      });
      if (victim === 1) await settled(one);
      const { arrived } = replicas[victim]!.wire.loseReply(
        nth(n, (names) => names.includes('interlock_signal_')),
      );
      await settled(one);
      const reached = await two.broadcast('all', 'to all');
      const isTaken = await two.unicast('one', 'to one');
      await Promise.all(waits);
      expect(heard).toHaveLength(2);
      expect(heard).toEqual(expect.arrayContaining(['to all', 'to one']));
      // a late acknowledgement is not counted
      if (victim === 1) expect([reached, isTaken]).toEqual([1, true]);
      if (n <= 2) await arrived;
    };
    for (const n of [1, 2, 3, 4, 5, 6, 7]) {
      await scenario(0, n);
      await scenario(1, n);
    }
  });

  it('reach a waiter that was partitioned when they were sent', async () => {
    const [one, two] = await several(2);
    const waiting = one!.signals.wait('x.*', { timeout: '20s' });
    await settled(one!.signals);
    await one!.wire.refuse();
    expect(await two!.signals.broadcast('x.1', 'meanwhile')).toBe(0);
    await one!.wire.accept();
    expect(await waiting).toEqual({ name: 'x.1', data: 'meanwhile' });
  });

  it('keep subscriptions and retained signals across a server restart', async () => {
    const [one, two] = await several(2);
    await two!.signals.broadcast('done', 7, { remember: '1h' });
    const waiting = one!.signals.wait('x', { timeout: '50s' });
    await settled(one!.signals);
    await server.restart();
    // the first attempt may end the wait although its response is lost
    const repeat = setInterval(() => void two!.signals.broadcast('x', 'after').catch(() => 0), 500);
    closers.push(async () => clearInterval(repeat));
    expect((await waiting).data).toBe('after');
    clearInterval(repeat);
    expect((await one!.signals.wait('done')).data).toBe(7);
  });

  it.each([
    ['its letter is being written', 'INSERT', 'mail', ['send', 'leave']],
    ['a letter is written before it has left', 'DELETE', 'ear', ['leave', 'send']],
  ] as const)(
    'leave no rows of a listener that unsubscribes while %s',
    async (_, change, table, [first, second]) => {
      const name = `slow_${table}`;
      const listener = await replica(backend(server.url, { name }), name);
      const sender = await replica(backend(server.url, { name }), name);
      const waiting = failure(listener.wait('x', { timeout: '1m' }));
      await settled(listener);
      await server.query(slowDown(change, `${name}_signal_${table}_v1`));
      const steps = { send: () => sender.broadcast('x'), leave: () => listener.stop() };
      const slow = steps[first]();
      await until(async () => (await server.query(sleepers)).length > 0, 'the middle of the statement');
      await Promise.all([slow, steps[second](), waiting]);
      for (const part of ['ear', 'wait', 'mail'])
        expect(await server.query(`SELECT * FROM ${name}_signal_${part}_v1`)).toEqual([]);
    },
  );

  it('delete the rows of killed processes and expired retained signals', async () => {
    const name = 'swept';
    const signals = await replica(backend(server.url, { name }), 'swept');
    await signals.broadcast('a', 1, { remember: '1h' });
    await server.query(`INSERT INTO ${name}_signal_ear_v1 VALUES ('swept:dead.1', '|', 5)`);
    await server.query(`INSERT INTO ${name}_signal_wait_v1 VALUES ('swept:x', 'swept:dead.1')`);
    await server.query(
      `INSERT INTO ${name}_signal_mail_v1 VALUES ('swept:dead.1', 'y', '', 1, 99999999999999)`,
    );
    await server.query(`INSERT INTO ${name}_signal_mail_v1 VALUES ('swept:kept', 'old', '', 1, 5)`);
    await replica(backend(server.url, { name }), 'swept');
    expect(await server.query(`SELECT ear FROM ${name}_signal_ear_v1`)).toEqual([]);
    expect(await server.query(`SELECT ear FROM ${name}_signal_wait_v1`)).toEqual([]);
    expect(await server.query(`SELECT id FROM ${name}_signal_mail_v1`)).toEqual([{ id: 'a' }]);
  });
});

describe('signals on PostgreSQL when some clients cannot LISTEN', () => {
  let server: PostgresServer;
  beforeAll(async () => {
    server = await PostgresServer.start();
  });
  afterAll(() => server.stop());

  it('pass in both directions between direct and pooled clients', async () => {
    await using bouncer = await Pgbouncer.start(server);
    const listening = await replica(postgres(server.url, { schema: 'public' }), 'mixed');
    const asking = await replica(postgres(bouncer.url, { schema: 'public' }), 'mixed');
    for (const [from, to] of [
      [listening, asking],
      [asking, listening],
    ] as const) {
      const waits = [to.wait('x'), from.wait('x')];
      await settled(to, from);
      expect(await from.broadcast('x', 'hello')).toBe(2);
      await Promise.all(waits);
      const one = to.wait('y');
      await settled(to);
      expect(await from.unicast('y', 1)).toBe(true);
      expect((await one).data).toBe(1);
    }
    for (const close of closers.splice(0).reverse()) await close();
  });

  it('are polled while the notification connection is down, and faster after the first', async () => {
    await using wire = await FaultProxy.to(server.port, Math.random, PostgresProxyConnection);
    await wire.refuse();
    const listen = server.url.replace(`:${server.port}/`, `:${wire.port}/`);
    const deaf = await replica(postgres(server.url, { schema: 'public', listen }), 'deaf');
    const sender = await replica(postgres(server.url, { schema: 'public' }), 'deaf');
    const first = deaf.wait('x');
    await settled(deaf);
    await sender.broadcast('x', 1);
    expect((await first).data).toBe(1);
    const second = deaf.wait('x');
    await settled(deaf);
    expect(await sender.broadcast('x', 2)).toBe(1);
    expect((await second).data).toBe(2);
  });
});
