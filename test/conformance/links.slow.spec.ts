import { describe, expect, it } from '@jest/globals';
import { createPool } from 'mysql2/promise';
import { memory, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import type { ServerLink } from '../../lib/spi/server-link.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { AS_MYSQL } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

type Kind = ServerLink['kind'];

/** Starts a backend and passes its server link to the callback. */
async function over<K extends Kind>(
  backend: LockBackend,
  kind: K,
  work: (link: Extract<ServerLink, { kind: K }>) => Promise<void>,
): Promise<void> {
  const fixture = new BackendFixture();
  await fixture.start(backend);
  const link = backend.link?.();
  expect(link?.kind).toBe(kind);
  await work(link as Extract<ServerLink, { kind: K }>);
  await fixture.stopAll();
}

function mailbox() {
  const messages: string[] = [];
  return { messages, receive: (message: string) => void messages.push(message), missed: () => undefined };
}

describe('a server link', () => {
  it('shares in-memory state among the clients of a server', async () => {
    await over(memory(), 'memory', async ({ part, clock }) => {
      const made = part('queues', () => new Map([['a', 1]]));
      expect(part('queues', () => new Map())).toBe(made);
      expect(clock.now()).toBeGreaterThan(0);
    });
  });

  const tellByRedis = async (backend: LockBackend): Promise<void> =>
    over(backend, 'redis', async (link) => {
      const box = mailbox();
      const letters = link.listen(box);
      const script = `redis.call('SET', KEYS[1], ARGV[1])
        redis.call('PUBLISH', ARGV[2], ARGV[3])
        return {KEYS[1], 7}`;
      const given = ['x', letters.channel, `${letters.mark}how: are you`];
      const step = { what: 'tell', script, keys: ['{feature}:a'], given };
      expect(await link.run(step)).toEqual(['{feature}:a', 7]);
      await until(() => box.messages.length > 0, 'a message');
      letters.close();
      await link.run(step);
      expect(box.messages).toEqual(['how: are you']);
      await expect(link.run({ ...step, what: 'fail at it', script: 'return error()' })).rejects.toMatchObject(
        { name: 'BackendError', message: expect.stringContaining('fail at it') },
      );
    });

  it('runs scripts and receives messages on Redis', async () => {
    await using server = await RedisServer.start();
    await tellByRedis(redis(server.url));
  });

  it('runs scripts and receives messages on Redis Cluster', async () => {
    const topology = await RedisClusterTopology.start();
    await tellByRedis(redis({ cluster: topology.nodes })).finally(() => topology.stop());
  });

  it('runs statements and receives notifications on PostgreSQL', async () => {
    await using server = await PostgresServer.start();
    await over(postgres(server.url, { schema: 'public' }), 'postgres', async (link) => {
      const box = mailbox();
      const { channel, mark } = link.listen(box);
      const text = `SELECT CASE WHEN pg_notify($1, $2) IS NULL THEN '' ELSE 'told' END`;
      expect(await link.ask({ what: 'tell', text, values: [channel, `${mark}hello`] })).toEqual(['told']);
      await until(() => box.messages.length > 0, 'a message');
      expect(box.messages).toEqual(['hello']);
      expect(link.nameOf('queue')).toBe('"public"."interlock_queue"');
      const wrong = { what: 'look', text: 'SELECT nothing', values: [] };
      await expect(link.ask(wrong)).rejects.toMatchObject({
        certainty: 'denied',
        message: expect.stringMatching(/did not look: /),
      });
    });
  });

  it('runs statements on MariaDB, which has no notifications', async () => {
    await using server = await MariadbServer.start(...AS_MYSQL);
    await over(mysql(server.url), 'mysql', async (link) => {
      expect(link.listen(mailbox()).channel).toBe('');
      const text = "SELECT ? UNION SELECT 'b'";
      expect(await link.ask({ what: 'look', text, values: ['a'] })).toEqual(['a', 'b']);
      expect(link.nameOf('queue')).toBe('`interlock_queue`');
      const change = { what: 'change', text: `UPDATE ${link.nameOf('floor')} SET one = 1`, values: [] };
      expect(await link.ask(change)).toEqual(['1']);
    });
  });

  it('commits each statement on MariaDB, even without autocommit', async () => {
    await using server = await MariadbServer.start(...AS_MYSQL);
    const pool = createPool({ uri: server.url, connectionLimit: 1 });
    await pool.query('SET SESSION autocommit = 0');
    await server.query('CREATE TABLE seats (id INT PRIMARY KEY)');
    await over(mysql(pool), 'mysql', async (link) => {
      const count = { what: 'count', text: 'SELECT CONCAT(COUNT(*)) FROM seats', values: [] };
      expect(await link.ask(count)).toEqual(['0']);
      await server.query('INSERT INTO seats VALUES (1)');
      expect(await link.ask(count)).toEqual(['1']);
      const taken = { what: 'take', text: 'INSERT INTO seats VALUES (?)', values: [2] };
      expect(await link.ask(taken)).toEqual(['1']);
      expect(await server.query('SELECT id FROM seats')).toHaveLength(2);
      await expect(link.ask(taken)).rejects.toMatchObject({ certainty: 'denied' });
    });
    await pool.end();
  });
});
