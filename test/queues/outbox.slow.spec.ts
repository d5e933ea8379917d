import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mysql2 from 'mysql2';
import pg from 'pg';
import { mysql } from 'nestjs-interlock/mysql';
import { publicPostgres } from '../support/backends/public-postgres.js';
import type { NewMessage, QueueRules } from '../../lib/queues/queue-store.js';
import type { QueueTransaction } from '../../lib/queues/input/queue-transaction.js';
import { createQueueStore, type QueueLink } from '../../lib/queues/queue-runtime.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { AS_MYSQL, MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { Peer } from './store-suite.js';

interface Connection {
  query(sql: string, values?: string[]): Promise<unknown>;
  end(): Promise<void>;
}

interface Database {
  readonly name: string;
  readonly start: () => Promise<{ readonly url: string; stop(): Promise<void> }>;
  readonly backend: (url: string) => LockBackend;
  readonly pool: (url: string) => Connection;
  readonly begin: (url: string, isolation: string) => Promise<Connection>;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start('max_prepared_transactions=1'),
    backend: publicPostgres,
    pool: (connectionString) => new pg.Pool({ connectionString }),
    begin: async (url, isolation) => {
      const client = new pg.Client(url);
      await client.connect();
      await client.query(`BEGIN ISOLATION LEVEL ${isolation}; SELECT 1`);
      return client;
    },
  },
  ...MYSQL_FLAVORS.map((world): Database => ({
    name: world.name,
    start: () => world.start(...AS_MYSQL),
    backend: mysql,
    pool: (url) => mysql2.createPool(url).promise(),
    begin: async (url, isolation) => {
      const connection = mysql2.createConnection(url).promise();
      await connection.query(`SET TRANSACTION ISOLATION LEVEL ${isolation}`);
      await connection.query('START TRANSACTION WITH CONSISTENT SNAPSHOT');
      return connection;
    },
  })),
];

describe.each(DATABASES)('a push in a transaction on $name', (database) => {
  const trial = new BackendFixture();
  const connections: Connection[] = [];
  let server: Awaited<ReturnType<Database['start']>>;
  let backend: LockBackend;
  let queues = 0;
  let queue: string;
  let peer: Peer;

  beforeAll(async () => {
    server = await database.start();
    ({ backend } = await trial.start(database.backend(server.url)));
  });
  afterAll(async () => {
    await trial.stopAll();
    await server.stop();
  });
  beforeEach(async () => {
    queue = `outbox-${++queues}`;
    peer = new Peer(queue);
    const ignore = (): void => undefined;
    peer.store = createQueueStore(backend.link!() as QueueLink, 'test', {
      wake: (name) => void peer.woken.push(name),
      wakeAll: ignore,
      deliver: ignore,
    });
    await peer.store.open?.();
  });
  afterEach(async () => {
    peer.store.close();
    await Promise.all(connections.splice(0).map((connection) => connection.end()));
  });

  const begin = async (isolation = 'REPEATABLE READ'): Promise<Connection> => {
    const connection = await database.begin(server.url, isolation);
    connections.push(connection);
    return connection;
  };
  const push = (transaction: QueueTransaction, data: string, options?: Partial<NewMessage>) =>
    peer.store.pushInTransaction!(transaction, peer.rules(), [peer.arrival(data, options)]);

  it('is delivered if and only if it commits', async () => {
    const [committed, aborted] = [await begin(), await begin()];
    await push(aborted, 'a');
    await push(committed, '1');
    await committed.query('SAVEPOINT s');
    await push(committed, 'b');
    await committed.query('ROLLBACK TO SAVEPOINT s');
    await push(committed, '2');
    expect(await peer.data()).toBe('');
    await aborted.query('ROLLBACK');
    await committed.query('COMMIT');
    expect(await peer.store.count(queue)).toMatchObject({ waiting: 2, oldestAgeMs: expect.any(Number) });
    const names: string[] = [];
    for await (const page of peer.store.names()) names.push(...page);
    expect(names).toContain(queue);
    expect(await peer.data()).toBe('12');
  });

  it('can be rejected once it commits, and not before', async () => {
    const transaction = await begin();
    const message = peer.arrival('1');
    await peer.store.pushInTransaction!(transaction, peer.rules(), [message]);
    expect(await peer.reject(message.id)).toBe(false);
    await transaction.query('COMMIT');
    expect(await peer.reject(message.id)).toBe(true);
    expect(await peer.data()).toBe('');
  });

  it('is listed once it commits, although it is still in the outbox', async () => {
    await peer.push('1', { key: 'k' });
    await peer.push('2', { key: 'k' });
    await peer.push('b', { delayMs: 2_000_000 });
    const transaction = await begin();
    await push(transaction, '3');
    await push(transaction, '4');
    await push(transaction, 'c', { delayMs: 3_000_000 });
    await push(transaction, 'a', { delayMs: 1_000_000 });
    expect(await peer.listed('waiting', 9)).toBe('12');
    await transaction.query('COMMIT');
    for (const limit of [1, 9]) {
      expect(await peer.listed('waiting', limit)).toBe('1234');
      expect(await peer.listed('delayed', limit)).toBe('abc');
    }
  });

  it.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
    'neither blocks nor conflicts with other users of its key under %s',
    async (isolation) => {
      const [first, second] = [await begin(isolation), await begin(isolation)];
      const options = (id: string) => ({ key: 'k', dedupe: { id, ttlMs: 60_000 } });
      const consume = async (): Promise<string> => {
        const delivery = await peer.take();
        return delivery && (await peer.end(delivery)) ? delivery.data + (await consume()) : '';
      };
      await push(first, 'x', options('x'));
      await push(second, 'y', options('y'));
      await peer.push('1', { key: 'k' });
      expect(await consume()).toBe('1');
      // in opposite orders, which would deadlock if deduplication took locks
      await push(first, 'y', options('y'));
      await push(second, 'x', options('x'));
      await second.query('COMMIT');
      expect(await consume()).toBe('yx');
      await push(first, '2', { key: 'k' });
      await first.query('COMMIT');
      await peer.push('3', { key: 'k' });
      expect(await consume()).toBe('23');
    },
  );

  it('keeps the order and content of a batch that needs several statements', async () => {
    const payloads = ['\'\\"?$1\0🔒', 'é'.repeat(400_000), 'last'];
    const arrivals = payloads.map((payload) => peer.arrival(JSON.stringify(payload), { metadata: 'trace' }));
    const transaction = await begin();
    await peer.store.pushInTransaction!(transaction, peer.rules(), arrivals);
    await transaction.query('COMMIT');
    const { taken } = await peer.serve({ take: 9 });
    expect(taken.map(({ data, metadata }) => [JSON.parse(data) as string, metadata])).toEqual(
      payloads.map((payload) => [payload, 'trace']),
    );
  });

  describe('behind a backlog in the outbox', () => {
    const BACKLOG = 1_500;
    const commitAll = async (
      arrivals: readonly NewMessage[],
      rules: Partial<QueueRules> = {},
    ): Promise<void> => {
      const transaction = await begin();
      await peer.store.pushInTransaction!(transaction, peer.rules(rules), arrivals);
      await transaction.query('COMMIT');
    };
    const backlog = (options: Partial<NewMessage>, length = BACKLOG): NewMessage[] =>
      Array.from({ length }, () => peer.arrival('bulk', options));

    it.each([
      ['has a higher priority', { priority: 1 }, { priority: -1 }, false],
      ['has a higher priority and a short delay', { priority: 1 }, { delayMs: 0.001 }, false],
      ['has a higher priority and a TTL', { priority: 1 }, { ttlMs: 3_600_000 }, false],
      ['has a higher priority than a backlog with a key', { key: 'k' }, { priority: -1 }, false],
      ['is the only one without a delay', { delayMs: 3_600_000 }, {}, false],
      ['is the newest of a LIFO queue', {}, {}, true],
    ] as const)('is delivered by the first request if it %s', async (_, bulk, urgent, newestFirst) => {
      await commitAll(backlog(bulk), { newestFirst });
      await commitAll([peer.arrival('urgent', urgent)], { newestFirst });
      expect(await peer.data(1)).toBe('urgent');
    });

    it.each([{ key: 'k' }, { dedupe: { id: 'x', ttlMs: 60_000 } }])(
      'is not overtaken if it has a higher priority and %j',
      async (options) => {
        await commitAll([
          ...backlog({}),
          peer.arrival('urgent', { priority: -1, ...options }),
          ...backlog({}, 10),
        ]);
        expect(await peer.serve({ take: 1 })).toMatchObject({ taken: [], more: true });
        expect(await peer.data(1)).toBe('urgent');
      },
    );

    it('is not overtaken by a later push outside a transaction', async () => {
      await commitAll([...backlog({ priority: 1 }, 2 * BACKLOG), peer.arrival('1')]);
      await peer.push('2');
      expect(await peer.data(2)).toBe('12');
    });

    it('can be rejected', async () => {
      const message = peer.arrival('withdrawn', { key: 'k' });
      await commitAll([...backlog({}), message]);
      expect(await peer.reject(message.id)).toBe(true);
      expect(await peer.store.count(queue)).toMatchObject({ waiting: BACKLOG, delayed: 0, dead: 1 });
    });

    it('counts towards the maxLength of other pushes', async () => {
      await commitAll(backlog({}, 2 * BACKLOG));
      expect(await peer.push('1', {}, { maxLength: 2 * BACKLOG })).toBe('full');
      expect(await peer.push('1', {}, { maxLength: 2 * BACKLOG + 1 })).not.toBe('full');
    });
  });

  it('refuses a pool and other objects that cannot join a transaction', async () => {
    const pool = database.pool(server.url);
    connections.push(pool);
    await expect(push(pool, '1')).rejects.toThrow('is a pool');
    await expect(push(null as never, '1')).rejects.toThrow('has no query method');
    await expect(push({ query: () => undefined }, '1')).rejects.toThrow('did not return a promise');
    expect(await peer.data()).toBe('');
  });

  if (database.name === 'PostgreSQL')
    it('refuses an idle client, but not one that is sending BEGIN', async () => {
      const client = await begin();
      await client.query('COMMIT');
      await expect(push(client, '1')).rejects.toThrow('has no open transaction');
      await Promise.all([client.query('BEGIN'), push(client, '2')]);
      await client.query('COMMIT');
      expect(await peer.data()).toBe('2');
    });

  if (database.name === 'PostgreSQL')
    it('carries no notification, but wakes a waiting consumer after its commit, which then polls for further commits', async () => {
      expect(await peer.serve({ take: 1, waits: true })).toMatchObject({ nextMs: Infinity });
      const transaction = await begin();
      await push(transaction, '1');
      expect(await peer.store.announceCommits!(queue)).toBe(true);
      // The server refuses to prepare a transaction that has sent a notification.
      await transaction.query("PREPARE TRANSACTION 'push'");
      await transaction.query("COMMIT PREPARED 'push'");
      expect(await peer.store.announceCommits!(queue)).toBe(false);
      await until(() => peer.woken.includes(queue), 'the consumer is notified');
      expect(await peer.serve({ take: 2, waits: true })).toMatchObject({
        taken: [{ data: '1' }],
        nextMs: 250,
      });
    });
  else
    it('accepts a connection with the callback API', async () => {
      const connection = mysql2.createConnection(server.url);
      connections.push(connection.promise());
      await connection.promise().beginTransaction();
      await push(connection, '1');
      await connection.promise().commit();
      expect(await peer.data()).toBe('1');
    });
});
