import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, jest, test } from '@jest/globals';
import { Cluster } from 'ioredis';
import { redis } from '../../lib/backends/redis/index.js';
import { Locks } from '../../lib/core/locks.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { blocksOf, root, textOf } from './pages.js';

mkdirSync(join(root, '.tmp'), { recursive: true });
const folder = mkdtempSync(join(root, '.tmp', 'credentials-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test('the Redis recipe keeps its lock, and restores all connections, after the password has changed', async () => {
  await using server = await RedisServer.start();
  const [file, secret] = [join(folder, 'recipe.ts'), join(folder, 'secret')];
  const rotate = async (password: string): Promise<void> => {
    await server.call('ACL', 'SETUSER', 'locks', 'on', 'resetpass', `>${password}`, '~*', '&*', '+@all');
    writeFileSync(secret, `${password}\n`);
  };
  const connections = async (): Promise<number> =>
    String(await server.call('CLIENT', 'LIST')).split('user=locks').length - 1;
  const recipe = blocksOf(textOf('docs/backends/redis.md'), 'ts').find((code) =>
    code.includes('credentialsProvider'),
  );
  writeFileSync(file, `${recipe}export { client };`);
  Object.assign(process.env, { REDIS_URL: server.url, REDIS_PASSWORD_FILE: secret });
  jest.spyOn(console, 'error').mockImplementation(() => undefined);
  await rotate('old');
  const { backend, client } = (await import(file)) as { backend: LockBackend; client: { destroy(): void } };
  const locks = new Locks(backend, { prefix: 'interlock', ttl: '2m', wait: '1m' });
  try {
    await locks.start();
    const lease = await locks.acquire('key');
    await until(async () => (await connections()) === 2, 'the client and the subscription');

    await rotate('new');
    await server.call('CLIENT', 'KILL', 'USER', 'locks');

    await until(async () => (await connections()) === 2, 'both reconnect');
    await locks.using('other', () => undefined);
    expect(await lease.release()).toBe(true);
  } finally {
    await locks.stop();
    client.destroy();
  }
});

test('a Cluster whose password is renewed as advised keeps its lock after all connections have closed', async () => {
  await using topology = await RedisClusterTopology.start();
  const onAll = (...command: [string, ...string[]]): Promise<unknown[]> =>
    Promise.all(topology.servers.map((server) => server.call(...command)));
  const rotate = (password: string): Promise<unknown> =>
    onAll('ACL', 'SETUSER', 'locks', 'on', 'resetpass', `>${password}`, '~*', '&*', '+@all');
  await rotate('old');
  const client = new Cluster([...topology.nodes], {
    redisOptions: { username: 'locks', password: 'old' },
    clusterNodeRetryStrategy: () => 200,
  }).on('error', () => undefined);
  const locks = new Locks(redis(client), { prefix: 'interlock', ttl: '2m', wait: '20s' });
  try {
    const lease = await locks.acquire('key');

    await rotate('new');
    Object.assign(client.options.redisOptions ?? {}, { password: 'new' });
    for (const { options } of client.nodes()) options.password = 'new';
    await onAll('CLIENT', 'KILL', 'USER', 'locks');

    for (const key of 'abcdefgh') await locks.using(key, () => undefined);
    expect(await lease.release()).toBe(true);
  } finally {
    await locks.stop();
    client.disconnect();
  }
});
