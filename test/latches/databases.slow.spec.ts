import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend, type LockSettings } from 'nestjs-interlock';
import { CounterService, LatchService } from 'nestjs-interlock/latches';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { ManualClock } from 'nestjs-interlock/testing';
import type { SqlLink, SqlStep } from '../../lib/spi/server-link.js';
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
  readonly backend: (url: string, options?: { name?: string; create?: boolean }) => LockBackend;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    line: PostgresProxyConnection,
    start: () => PostgresServer.start(),
    backend: publicPostgres,
  },
  {
    name: 'MariaDB',
    line: MysqlProxyConnection,
    start: () => MariadbServer.start(...AS_MYSQL),
    backend: mysql,
  },
];

const open: LockService[] = [];
afterEach(() => Promise.all(open.splice(0).map((locks) => locks.stop())));

async function replica(by: LockBackend, settings: LockSettings = {}) {
  const locks = new LockService(by, { prefix: 'interlock', callTimeout: '5s', ...settings });
  await locks.start();
  open.push(locks);
  const latches = new LatchService(locks);
  await latches.onModuleInit();
  return { latches, counters: new CounterService(locks) };
}

// CI's sample is MariaDB, because it runs the suite in `stores` on PostgreSQL.
describe.each(variants(DATABASES, -1))('latches on $name', ({ line, start, backend }) => {
  let server: PostgresServer | MariadbServer;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  const through = (wire: FaultProxy): string => server.url.replace(`:${server.port}/`, `:${wire.port}/`);

  it('create their table when many instances start concurrently', async () => {
    const replicas = await Promise.all(Array.from({ length: 8 }, () => replica(backend(server.url))));
    const opened = await Promise.all(replicas.map(({ latches }) => latches.open('start', { count: 1 })));
    expect(opened.filter((isNew) => isNew)).toHaveLength(1);
    expect(
      await failure(replicas[0]?.latches.open('huge', { count: 10_001 }) as Promise<unknown>),
    ).toMatchObject({
      message: 'count is 10001; expected an integer from 0 to 10000.',
    });
  });

  it('print the DDL if the table is missing and may not be created', async () => {
    await replica(backend(server.url, { name: 'migrated' }));
    await server.query('DROP TABLE migrated_cell_v1');
    const { message } = (await failure(
      replica(backend(server.url, { name: 'migrated', create: false })),
    )) as Error;
    const [, definition = ''] = /If it is missing, run this: (CREATE TABLE .*)$/.exec(message) ?? [];
    await server.query(definition);
    const { latches } = await replica(backend(server.url, { name: 'migrated', create: false }));
    expect(await latches.open('import', { count: 1 })).toBe(true);
  });

  it('count a retry once, whichever response was lost', async () => {
    await using wire = await FaultProxy.to(server.port, Math.random, line);
    const { latches } = await replica(backend(through(wire)));
    await latches.open('lost', { count: 4 });
    for (const [turn, left] of [3, 2, 1].entries()) {
      // one read and one write
      const { arrived } = wire.loseReply(nth(1 + (turn % 2), (names) => names.includes('interlock_cell_')));
      expect(await latches.countDown('lost')).toBe(left);
      await arrived;
    }
  });

  it.each(['named', 'anonymous'])(
    'transfer the same amount for each %s count, however many came before',
    async (kind) => {
      const measured = backend(server.url);
      const link = measured.link?.bind(measured) as () => SqlLink;
      let transferred = 0;
      const ask = async (step: SqlStep) => {
        const rows = await link().ask(step);
        transferred += JSON.stringify([step.values, rows]).length;
        return rows;
      };
      const { latches } = await replica(Object.assign(measured, { link: () => ({ ...link(), ask }) }));
      await latches.open(kind, { count: 1_000 });
      const sizes = [];
      for (let round = 0; round < 10; round++) {
        transferred = 0;
        const options = Array.from({ length: 100 }, (_, n) =>
          kind === 'named' ? { id: `file-${round}-${n}` } : {},
        );
        await Promise.all(options.map((part) => latches.countDown(kind, part)));
        expect(await latches.inspect(kind)).toEqual({ count: 1_000, left: 900 - 100 * round });
        sizes.push(transferred);
      }
      expect(Math.max(...sizes) / Math.min(...sizes)).toBeLessThan(1.2);
    },
  );

  it('count IDs once each that resemble one another or the stored JSON', async () => {
    const ids = [
      '1',
      '11',
      'a',
      'A',
      'a:a',
      'calls',
      'ears',
      '"ears":{',
      '},"calls":{',
      '%',
      '\\',
      'ü',
      '__proto__',
    ];
    const { latches } = await replica(backend(server.url));
    // with a short TTL, request IDs are stored as well
    await latches.open('similar', { count: 100, ttl: '50s' });
    for (const id of [...ids, ...ids]) await latches.countDown('similar', { id });
    expect(await latches.open('similar', { count: 100 })).toBe(false);
    expect(await latches.inspect('similar')).toEqual({ count: 100, left: 100 - ids.length });
  });

  it('add once and report an unknown outcome if the response is lost', async () => {
    await using wire = await FaultProxy.to(server.port, Math.random, line);
    const { counters } = await replica(backend(through(wire)));
    await counters.add('sold');
    const { arrived } = wire.loseReply(nth(2, (names) => names.includes('interlock_cell_')));
    expect(await failure(counters.add('sold'))).toMatchObject({
      name: 'LockUnavailableError',
      cause: { certainty: 'unknown' },
    });
    await arrived;
    expect(await counters.get('sold')).toBe(2n);
  });

  it('keep ids unique when their rows are deleted manually', async () => {
    const { counters } = await replica(backend(server.url));
    let last = 0n;
    for (let turn = 0; turn < 20; turn++) {
      const block = await counters.reserve('invoice', 1_000);
      expect(block.first).toBeGreaterThan(last);
      ({ last } = block);
      await server.query('DELETE FROM interlock_cell_v1');
    }
  });

  it('are deleted only after they expire', async () => {
    const { latches } = await replica(backend(server.url, { name: 'swept' }));
    await latches.open('open', { count: 1 });
    await server.query(`INSERT INTO swept_cell_v1 SELECT 'over', version, state, 5 FROM swept_cell_v1`);
    await replica(backend(server.url, { name: 'swept' }));
    expect(await server.query('SELECT name FROM swept_cell_v1')).toEqual([{ name: 'latch:interlock:open' }]);
  });

  it('survive a server restart', async () => {
    const { latches, counters } = await replica(backend(server.url));
    await latches.open('durable', { count: 2 });
    await latches.countDown('durable');
    await counters.add('durable', 7);
    await server.restart();
    const other = await replica(backend(server.url));
    expect(await other.latches.countDown('durable')).toBe(0);
    expect(await other.counters.get('durable')).toBe(7n);
  });
});

it('a latch on PostgreSQL notifies listening waiters while other clients use a pooler', async () => {
  await using server = await PostgresServer.start();
  await using bouncer = await Pgbouncer.start(server);
  // its clock is stopped, so it never polls
  const { latches: listening } = await replica(postgres(server.url, { schema: 'public' }), {
    clock: new ManualClock(),
  });
  const { latches: pooled } = await replica(postgres(bouncer.url, { schema: 'public' }));
  await pooled.open('import', { count: 1 });
  const waits = [listening.wait('import', { timeout: '60s' })];
  const ears = async (): Promise<unknown> => {
    const text = `SELECT count(*)::int AS ears FROM interlock_cell_v1, json_object_keys(state::json->'ears')`;
    return (await server.query(text))[0]?.['ears'];
  };
  await until(async () => (await ears()) === 1, 'the one who listens');
  waits.push(pooled.wait('import', { timeout: '60s' }));
  await until(async () => (await ears()) === 2, 'the one behind the pooler');
  await pooled.countDown('import');
  await Promise.all(waits);
  await Promise.all(open.splice(0).map((locks) => locks.stop()));
});
