import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import pg from 'pg';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { QueueService } from 'nestjs-interlock/queues';
import { runCommandLine } from '../../lib/cli/run.js';
import { failure } from '../support/failure.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { ASKING, PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

// the logged failures are intentional
Logger.overrideLogger(false);

interface Database {
  readonly name: string;
  readonly start: () => Promise<PostgresServer | MariadbServer>;
  readonly backend: (url: string, options?: { name?: string; create?: boolean }) => LockBackend;
}

const DATABASES: readonly Database[] = [
  { name: 'PostgreSQL', start: () => PostgresServer.start(), backend: publicPostgres },
  { name: 'MariaDB', start: () => MariadbServer.start(...AS_MYSQL), backend: mysql },
];

const ADVICE = /is missing, run the output of `npx nestjs-interlock (.*)`\.$/;
/** The tables of queues end in `_v1`. */
const QUEUE_ROUTINE = /(_queue_\w+)_v(?!1\b)\d+\b/g;

const services: { readonly locks: LockService; readonly queues: QueueService }[] = [];
async function closeAll(): Promise<void> {
  for (const { locks, queues } of services.splice(0)) {
    queues.onApplicationShutdown();
    await locks.stop();
  }
}
afterEach(closeAll);

async function replica(backend: LockBackend): Promise<QueueService> {
  const locks = new LockService(backend, { prefix: 'interlock', callTimeout: '5s' });
  const queues = new QueueService(locks, { maxDeliveries: 1 });
  services.push({ locks, queues });
  await queues.onModuleInit();
  return queues;
}

describe.each(variants(DATABASES))('queues on $name', ({ start, backend }) => {
  let server: PostgresServer | MariadbServer;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  it('create their tables and routines when many instances start concurrently', async () => {
    const replicas = await Promise.all(Array.from({ length: 6 }, () => replica(backend(server.url))));
    await Promise.all(replicas.map((queues, data) => queues.push('start', data)));
    expect(await replicas[0]?.inspect('start')).toMatchObject({ waiting: 6 });
  });

  async function execute(script: string): Promise<void> {
    // in the syntax of the command-line clients
    const statements = script.includes('DELIMITER')
      ? script.replace(/DELIMITER \S+/g, '').split('//')
      : [script];
    for (const statement of statements) if (statement.trim()) await server.query(statement);
  }

  /** Expects a start without `create` to fail, and returns the output of the command that its error names. */
  async function migrationAdvisedFor(name: string): Promise<string> {
    const { message } = (await failure(replica(backend(server.url, { name, create: false })))) as Error;
    expect(message).toMatch(ADVICE);
    expect(message.length).toBeLessThan(1_000);
    const [, command = ''] = ADVICE.exec(message) ?? [];
    const output = new PassThrough();
    const printed = text(output);
    await runCommandLine(command.split(' '), {
      input: Readable.from([]),
      output,
      notes: output,
      environment: {},
    });
    output.end();
    return printed;
  }

  async function createLockSchema(name: string): Promise<void> {
    const locks = new LockService(backend(server.url, { name }), { prefix: 'interlock' });
    await locks.start();
    await locks.stop();
  }

  /** Creates all tables, and the queue routines under the names of their fourth version. */
  async function createOutdatedSchema(name: string): Promise<void> {
    await createLockSchema(name);
    await execute((await migrationAdvisedFor(name)).replace(QUEUE_ROUTINE, '$1_v4'));
  }

  async function expectDelivery(name: string, create: boolean): Promise<void> {
    const queues = await replica(backend(server.url, { name, create }));
    await queues.push('mail', 1);
    expect((await queues.pop('mail'))?.data).toBe(1);
  }

  it('name the command that prints the DDL if their tables are missing and may not be created', async () => {
    await createLockSchema('migrated');
    await execute(await migrationAdvisedFor('migrated'));
    await expectDelivery('migrated', false);
  });

  it('name that command if their routines are outdated and may not be created', async () => {
    await createOutdatedSchema('outdated');
    await execute(await migrationAdvisedFor('outdated'));
    await expectDelivery('outdated', false);
  });

  it('upgrade outdated routines if they may create them', async () => {
    await createOutdatedSchema('upgraded');
    await expectDelivery('upgraded', true);
    await expectDelivery('upgraded', false);
  });

  it('keep working after their rows are deleted manually', async () => {
    const queues = await replica(backend(server.url));
    await queues.pushAll(
      'wiped',
      [1, 2, 3].map((data) => ({ data })),
    );
    await server.query('DELETE FROM interlock_queue_message_v1');
    expect(await queues.take('wiped', { wait: 600 })).toBeNull();
    expect(await queues.inspect('wiped')).toMatchObject({ waiting: 0 });
    await queues.push('wiped', 4);
    expect((await queues.take('wiped', { wait: '5s' }))?.data).toBe(4);
  });

  it('delete expired metadata', async () => {
    const queues = await replica(backend(server.url));
    await queues.push('swept', 1, { dedupe: { id: 'x' } });
    await server.query(`UPDATE interlock_queue_note_v1 SET until = 5 WHERE name LIKE '%:swept o%'`);
    await replica(backend(server.url));
    expect(
      await server.query(`SELECT name FROM interlock_queue_note_v1 WHERE name LIKE '%:swept o%'`),
    ).toEqual([]);
  });

  it('keep messages and deliveries across a server restart', async () => {
    const queues = await replica(backend(server.url));
    await queues.pushAll('durable', [{ data: 1 }, { data: 2 }]);
    const message = await queues.take('durable');
    await server.restart();
    const other = await replica(backend(server.url));
    expect((await other.take('durable'))?.data).toBe(2);
    expect(await message?.ack()).toBe(true);
    expect(await other.inspect('durable')).toMatchObject({ waiting: 0, inFlight: 1 });
  });
});

describe('a long queue on PostgreSQL', () => {
  let server: PostgresServer;
  beforeAll(async () => {
    server = await PostgresServer.start('autovacuum=off');
  });
  afterAll(() => server.stop());

  /** The number of index entries read so far. A connection flushes its statistics when it closes. */
  const entriesRead = async (): Promise<number> => {
    await closeAll();
    const others = `SELECT FROM pg_stat_activity WHERE application_name <> '${ASKING}' AND application_name <> 'report' AND backend_type = 'client backend'`;
    await until(async () => (await server.query(others)).length === 0, 'the connections have ended');
    const [row] = await server.query(
      `SELECT sum(idx_tup_read)::int AS entries FROM pg_stat_user_indexes WHERE relname LIKE 'interlock_queue%'`,
    );
    return Number(row?.['entries']);
  };

  it('is read from its head while a long transaction retains dead rows', async () => {
    const queues = await replica(postgres(server.url, { schema: 'public' }));
    const report = new pg.Client({ connectionString: server.url, application_name: 'report' });
    await report.connect();
    try {
      await report.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
      await report.query('SELECT count(*) FROM interlock_queue_v1');
      const messages = Array.from({ length: 6_000 }, (_, data) => ({ data }));
      await queues.pushAll('long', messages);
      const work = async (count: number): Promise<void> => {
        for (let done = 0; done < count; done += 100) {
          const taken = await queues.takeMany('long', { max: 100 });
          expect(taken).toHaveLength(100);
          await Promise.all(taken.map((message) => message.ack()));
        }
      };
      await work(4_000);
      const before = await entriesRead();
      const others = await replica(postgres(server.url, { schema: 'public' }));
      for (let time = 0; time < 20; time++) expect(await (await others.take('long'))?.ack()).toBe(true);
      const each = ((await entriesRead()) - before) / 20;
      // scanning from the start would read 4,000 entries per message
      expect(each).toBeGreaterThan(1);
      expect(each).toBeLessThan(200);
    } finally {
      await report.end();
    }
  });
});
