/** Counts the work that SQL queues cause on their server. */
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { createConnection, createPool } from 'mysql2/promise';
import pg from 'pg';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import {
  QueueService,
  type Message,
  type QueueSettings,
  type QueueTransaction,
} from 'nestjs-interlock/queues';
import { QueueRoutines } from '../../lib/queues/stores/sql/queue-routines.js';
import { SqlQueueStore } from '../../lib/queues/stores/sql/sql-queue-store.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { Pgbouncer } from '../support/servers/pgbouncer.js';
import { ASKING, PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

const BACKLOG = 5_000;
const TABLES = ['queue', 'queue_message', 'queue_note', 'queue_outbox'].map((part) => `interlock_${part}_v1`);

let postgresServer: PostgresServer;
let mariadbServer: MariadbServer;
let bouncer: Pgbouncer;
const cleanups: (() => unknown)[] = [];

beforeAll(async () => {
  [postgresServer, mariadbServer] = await Promise.all([
    PostgresServer.start('autovacuum=off'),
    MariadbServer.start(...AS_MYSQL),
  ]);
  bouncer = await Pgbouncer.start(postgresServer);
});
afterAll(async () => {
  await bouncer.stop();
  await Promise.all([postgresServer.stop(), mariadbServer.stop()]);
});

async function closeAll(): Promise<void> {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  jest.restoreAllMocks();
}
afterEach(closeAll);

async function open(backend: LockBackend, settings?: QueueSettings): Promise<QueueService> {
  const locks = new LockService(backend, { prefix: 'interlock', callTimeout: '30s' });
  const queues = new QueueService(locks, settings);
  cleanups.push(
    () => locks.stop(),
    () => queues.onApplicationShutdown(),
  );
  await queues.onModuleInit();
  return queues;
}

type Connection = QueueTransaction & { query(text: string): Promise<unknown>; end(): Promise<void> };

async function connect(kind: 'postgres' | 'mysql'): Promise<Connection> {
  const client =
    kind === 'mysql' ? await createConnection(mariadbServer.url) : new pg.Client(postgresServer.url);
  if (client instanceof pg.Client) await client.connect();
  cleanups.push(() => client.end());
  return client;
}

async function commit(transaction: Connection, push: () => Promise<unknown>): Promise<void> {
  await transaction.query('BEGIN');
  await push();
  await transaction.query('COMMIT');
}

/** Runs every kind of statement once, on the few messages that it adds at the front of the queue. */
async function useEveryOperation(
  queues: QueueService,
  transaction: Connection,
  round: number,
): Promise<void> {
  const options = { priority: 'high', key: `key-${round}` } as const;
  const take = async () => (await queues.take('q', { wait: '20s' }))!;
  await queues.push('q', 1, { ...options, dedupe: { id: `first-${round}` } });
  await queues.push('q', 2, { ...options, delay: 1 });
  await commit(transaction, () =>
    queues.push('q', 3, { ...options, transaction, dedupe: { id: `third-${round}` } }),
  );
  const first = await take();
  await first.extend('1m');
  await first.nack({ delay: 0 });
  await (await take()).ack();
  for (const manage of ['retryDead', 'deleteDead'] as const) {
    const message = await take();
    await message.reject();
    await queues.listDead('q');
    await queues[manage]('q', message.id);
  }
  await queues.reject('q', (await queues.push('q', 4, options)).id);
  await queues.inspect('q');
  await queues.listWaiting('q', { limit: 1 });
  await queues.listDelayed('q', { limit: 1 });
  await (await take()).ack();
}

describe('statements that were planned on empty tables', () => {
  /** Returns the rows read per round of all operations once the tables are full. */
  async function rowsPerRound(
    queues: QueueService,
    transaction: Connection,
    rowsRead: () => Promise<number>,
  ): Promise<number> {
    // PostgreSQL caches a generic plan after five executions.
    for (let round = 0; round < 7; round++) await useEveryOperation(queues, transaction, round);
    await queues.pushAll(
      'q',
      Array.from({ length: BACKLOG }, (_, data) => ({ data, dedupe: { id: `backlog-${data}` } })),
    );
    const before = await rowsRead();
    for (let round = 7; round < 10; round++) await useEveryOperation(queues, transaction, round);
    return ((await rowsRead()) - before) / 3;
  }

  it.each(['without statistics', 'analyzed'])(
    'do not scan a later backlog on PostgreSQL, %s',
    async (state) => {
      const pool = new pg.Pool({ connectionString: postgresServer.url, max: 1 });
      cleanups.push(() => pool.end());
      await postgresServer.query(`DROP TABLE IF EXISTS ${TABLES.join(', ')}`);
      const queues = await open(postgres(pool, { schema: 'public' }));
      if (state === 'analyzed') await postgresServer.query('VACUUM ANALYZE');
      const rows = await rowsPerRound(queues, await connect('postgres'), async () => {
        await pool.query('SELECT pg_stat_force_next_flush()');
        await pool.query('SELECT 1');
        const [row] = await postgresServer.query(
          `SELECT (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) + (SELECT sum(seq_tup_read) FROM pg_stat_user_tables) AS n`,
        );
        return Number(row?.['n']);
      });
      expect(rows).toBeGreaterThan(10);
      expect(rows).toBeLessThan(BACKLOG / 3);
    },
  );

  it('do not scan a later backlog on MariaDB', async () => {
    const pool = createPool({ uri: mariadbServer.url, connectionLimit: 1 });
    cleanups.push(() => pool.end());
    const rows = await rowsPerRound(await open(mysql(pool)), await connect('mysql'), async () => {
      const [row] = await mariadbServer.query("SHOW GLOBAL STATUS LIKE 'Rows_read'");
      return Number(row?.['Value']);
    });
    expect(rows).toBeGreaterThan(10);
    expect(rows).toBeLessThan(BACKLOG / 3);
  });
});

/** Each returns a service with one connection, and a counter of the work that it has caused on the messages. */
const MEASURED = [
  {
    kind: 'postgres',
    begin: 'BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1',
    open: async (settings: QueueSettings) => {
      const pool = new pg.Pool({ connectionString: postgresServer.url, max: 1 });
      cleanups.push(() => pool.end());
      const work = async (): Promise<number> => {
        await pool.query('SELECT pg_stat_force_next_flush()');
        const { rows } = await pool.query<{ n: string }>(
          `SELECT sum(idx_tup_read) AS n FROM pg_stat_user_indexes WHERE relname = 'interlock_queue_message_v1'`,
        );
        return Number(rows[0]?.n);
      };
      return { queues: await open(postgres(pool, { schema: 'public' }), settings), work };
    },
  },
  {
    kind: 'mysql',
    begin: 'START TRANSACTION WITH CONSISTENT SNAPSHOT',
    open: async (settings: QueueSettings) => {
      const work = async (): Promise<number> => {
        const [row] = await mariadbServer.query("SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'");
        return Number(row?.['Value']);
      };
      // the counter is global, so wait until InnoDB has purged the rows of earlier tests
      await mariadbServer.query('SET GLOBAL innodb_max_purge_lag_wait = 0');
      return { queues: await open(mysql(mariadbServer.url), settings), work };
    },
  },
] as const;

describe.each(variants(MEASURED))(
  'beside a long transaction on $kind, consumed messages add no work',
  (database) => {
    const CONSUMED = 2_000;
    const ROUNDS = 5;
    let names = 0;

    async function setUp(settings: QueueSettings = {}) {
      const { queues, work } = await database.open({ visibility: '10m', maxDeliveries: 100, ...settings });
      await (await connect(database.kind)).query(database.begin);
      const queue = `beside-${++names}`;
      const push = (length: number, key?: string) =>
        queues.pushAll(
          queue,
          Array.from({ length }, (_, data) => ({ data, ...(key && { key }) })),
        );
      const take = (max: number) => queues.takeMany(queue, { max });
      const ack = (messages: readonly Message[]) => Promise.all(messages.map((message) => message.ack()));
      const consumeOthers = async (): Promise<void> => {
        await push(CONSUMED);
        await ack((await Promise.all(Array.from({ length: CONSUMED / 100 }, () => take(100)))).flat());
      };
      const expectCheap = async (round: () => Promise<unknown>): Promise<void> => {
        const before = await work();
        for (let nth = 0; nth < ROUNDS; nth++) await round();
        const each = ((await work()) - before) / ROUNDS;
        expect(each).toBeGreaterThan(0);
        expect(each).toBeLessThan(CONSUMED / 2);
      };
      return { queues, queue, push, take, ack, consumeOthers, expectCheap };
    }

    it('for keys that have fallen behind by different amounts, beside new messages', async () => {
      const { push, take, ack, consumeOthers, expectCheap } = await setUp();
      const slow: Message[] = [];
      for (const key of ['a', 'b']) {
        await push(20, key);
        slow.push(...(await take(1)));
        await consumeOthers();
      }
      await ack(slow);
      await expectCheap(async () => {
        await push(1);
        const messages = await take(10);
        expect(messages.map(({ key }) => key)).toEqual(['a', 'b', undefined]);
        await ack(messages);
      });
    });

    it('for an old message that keeps failing in front of a backlog', async () => {
      const { push, take, consumeOthers, expectCheap } = await setUp();
      await push(1);
      let [failing] = await take(1);
      const id = failing?.id;
      await consumeOthers();
      await push(10);
      await expectCheap(async () => {
        await failing?.nack({ delay: 0 });
        [failing] = await take(1);
        expect(failing?.id).toBe(id);
      });
    });

    it('in a LIFO queue with old messages', async () => {
      const { push, take, ack, consumeOthers, expectCheap } = await setUp({ order: 'lifo' });
      await push(10);
      await consumeOthers();
      await expectCheap(async () => {
        await push(1);
        await ack(await take(1));
      });
    });

    it('for listing and counting', async () => {
      const { queues, queue, push, consumeOthers, expectCheap } = await setUp();
      await consumeOthers();
      await push(1);
      await expectCheap(async () => {
        expect((await queues.listWaiting(queue, { limit: 1 })).messages).toHaveLength(1);
        expect(await queues.inspect(queue)).toMatchObject({ waiting: 1 });
      });
    });
  },
);

it.each(variants(MEASURED, 1))(
  'a renewal of 2,000 messages on $kind takes two statements',
  async (database) => {
    const { queues } = await database.open({});
    const renew = jest.spyOn(SqlQueueStore.prototype, 'renew');
    await queues.pushAll(
      'renewed',
      Array.from({ length: 2_001 }, (_, data) => ({ data })),
    );
    await (await queues.take('renewed'))?.extend('1h');
    const store = renew.mock.contexts[0] as SqlQueueStore;
    const takes = Array.from({ length: 20 }, () => queues.takeMany('renewed', { max: 100, renew: false }));
    const messages = (await Promise.all(takes)).flat();
    await messages[1]?.ack();
    const call = jest.spyOn(QueueRoutines.prototype, 'call');
    const outcomes = await store.renew(
      messages.map(({ id, fence }) => ({
        queue: 'renewed',
        id,
        fence: String(fence),
        visibilityMs: 3_600_000,
      })),
    );
    expect(outcomes).toEqual(messages.map((_, nth) => (nth === 1 ? 'gone' : 'renewed')));
    expect(call).toHaveBeenCalledTimes(2);
    const { messages: listed } = await queues.listInFlight('renewed');
    expect(Math.min(...listed.map(({ dueInMs = 0 }) => dueInMs))).toBeGreaterThan(600_000);
    await Promise.all(messages.map((message) => message.ack()));
  },
);

it('a request carries 1,000 plain messages, but only 200 that the server handles one by one', async () => {
  const queues = await open(postgres(postgresServer.url, { schema: 'public' }));
  const push = jest.spyOn(SqlQueueStore.prototype, 'push');
  const receive = jest.spyOn(SqlQueueStore.prototype, 'receive');
  const sizesOf = async (count: number, hasKeys: boolean, end: 'ack' | 'nack') => {
    const queue = `sized-${count}-${end}`;
    push.mockClear();
    await queues.pushAll(
      queue,
      Array.from({ length: count }, (_, data) => ({ data, ...(hasKeys && { key: `k${data}` }) })),
    );
    const takes = Array.from({ length: count / 100 }, () => queues.takeMany(queue, { max: 100 }));
    const messages = (await Promise.all(takes)).flat();
    receive.mockClear();
    await Promise.all(messages.map((message) => message[end]()));
    return [
      push.mock.calls.map(([, , batches]) => batches.flat().length),
      receive.mock.calls.map(([, , { settlements }]) => settlements.length),
    ].map((sizes) => sizes.join(' '));
  };
  expect(await sizesOf(1_100, false, 'ack')).toEqual(['1000 100', '1000 100']);
  expect(await sizesOf(300, true, 'ack')).toEqual(['200 100', '200 100']);
  expect(await sizesOf(300, false, 'nack')).toEqual(['300', '200 100']);
});

describe('on PostgreSQL', () => {
  it('no routine sends a notification, which would make durable commits run one at a time', async () => {
    await open(postgres(postgresServer.url, { schema: 'public' }));
    const routines = await postgresServer.query(
      `SELECT prosrc FROM pg_proc WHERE proname LIKE 'interlock_queue_%'`,
    );
    expect(routines.length).toBeGreaterThan(1);
    expect(JSON.stringify(routines)).not.toMatch(/notify/i);
  });

  it('the process of a transactional push wakes a consumer, even if it shuts down right after the commit', async () => {
    const [consumer, producer] = [
      await open(postgres(postgresServer.url, { schema: 'public' })),
      await open(postgres(postgresServer.url, { schema: 'public' })),
    ];
    const transaction = await connect('postgres');
    const waiters = `SELECT FROM interlock_queue_v1 WHERE name LIKE '%:woken' AND ears <> ''`;
    const taking = consumer.take('woken', { wait: '1m' });
    await until(async () => (await postgresServer.query(waiters)).length === 1, 'the consumer waits');
    const [{ ears } = {}] = await postgresServer.query(waiters.replace('SELECT', 'SELECT ears'));
    const observer = new pg.Client({ connectionString: postgresServer.url, application_name: ASKING });
    await observer.connect();
    cleanups.push(() => observer.end());
    const payloads: unknown[] = [];
    observer.on('notification', ({ payload }) => payloads.push(payload));
    await observer.query(`LISTEN "${String(ears).split('|')[1]}"`);
    await commit(transaction, () => producer.push('woken', 1, { transaction }));
    producer.onApplicationShutdown();
    await until(() => payloads.length > 0, 'the consumer is notified');
    expect(await taking).toMatchObject({ data: 1 });
  });
});

it.each([
  { name: 'MariaDB', kind: 'mysql', backend: () => mysql(mariadbServer.url) },
  { name: 'PgBouncer', kind: 'postgres', backend: () => postgres(bouncer.url, { schema: 'public' }) },
] as const)(
  'ten idle consumers on $name share one polling statement, and miss nothing',
  async ({ kind, backend }) => {
    const receive = jest.spyOn(SqlQueueStore.prototype, 'receive');
    const findDue = jest.spyOn(SqlQueueStore.prototype, 'findDue');
    const [consumer, producer] = [await open(backend()), await open(backend())];
    await producer.push('idle-3', 'resumed');
    await producer.pause('idle-3');
    const takes = Array.from({ length: 10 }, (_, nth) => consumer.take(`idle-${nth}`, { wait: '50s' }));
    for (const take of takes) take.catch(() => undefined);
    await until(() => findDue.mock.lastCall?.[0].length === 10, 'all queues are idle');
    receive.mockClear();
    findDue.mockClear();
    await until(() => findDue.mock.calls.length >= 3, 'three further polls');
    expect(receive).not.toHaveBeenCalled();

    const transaction = await connect(kind);
    await producer.push('idle-0', 'pushed');
    await producer.push('idle-1', 'delayed', { delay: 300 });
    await commit(transaction, () => producer.push('idle-2', 'committed', { transaction }));
    await producer.resume('idle-3');
    const messages = await Promise.all(takes.slice(0, 4));
    expect(messages.map((message) => message?.data)).toEqual(['pushed', 'delayed', 'committed', 'resumed']);
  },
);
