import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { redis, redlock } from '../../../lib/backends/redis/index.js';
import { runCommandLine } from '../../../lib/cli/run.js';
import { Locks } from '../../../lib/core/locks.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { freePort } from '../../support/network/ports.js';
import { Certificate } from '../../support/servers/certificate.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

// Static imports are resolved first, so the test servers keep their ioredis.
jest.unstable_mockModule('ioredis', () => {
  throw new Error("Cannot find package 'ioredis'");
});

let server: RedisServer;
let folder: string;
const opened: Locks[] = [];

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'socket-'));
  server = await RedisServer.start('--unixsocket', join(folder, 'redis'));
  await server.call('ACL', 'SETUSER', 'shop', 'on', '>p@ss/word', '~*', '&*', '+@all');
});

const stopAll = () => Promise.all(opened.splice(0).map((locks) => locks.stop()));
afterEach(async () => void (await stopAll()));

afterAll(async () => {
  await server.stop();
  await rm(folder, { recursive: true });
});

async function open(backend: LockBackend, startTimeout = '60s'): Promise<Locks> {
  const locks = new Locks(backend, { startTimeout });
  opened.push(locks);
  await locks.start();
  return locks;
}

async function expectHandoff(backend: () => LockBackend): Promise<void> {
  const [first, second] = [await open(backend()), await open(backend())];
  const held = await first.acquire('seat');
  expect(await second.tryAcquire('seat')).toBeNull();
  const waiting = second.acquire('seat', { wait: '30s' });
  await held.release();
  expect((await waiting).fence).toBeGreaterThan(held.fence);
}

async function connectionsTo(...servers: readonly RedisServer[]): Promise<string[]> {
  const lists = await Promise.all(servers.map((one) => one.call('CLIENT', 'LIST')));
  return lists.flatMap((list) =>
    String(list)
      .split('\n')
      .filter((line) => line.includes('name=locks')),
  );
}

const canLock = (locks: Locks): Promise<boolean> =>
  locks.using('probe', { wait: 0, ttl: '1s' }, () => true).catch(() => false);

describe('with only node-redis installed', () => {
  it('locks with the credentials, database and key prefix of the URL, and closes its connections', async () => {
    const url = `redis://shop:p%40ss%2Fword@127.0.0.1:${server.port}/3?keyPrefix=app:`;
    await expectHandoff(() => redis(url, { connectionName: 'locks' }));
    const connections = await connectionsTo(server);
    expect(connections.length).toBeGreaterThanOrEqual(2);
    for (const line of connections) expect(line).toMatch(/ db=3 .* user=shop\b/);
    const keys = await server.call('EVAL', "redis.call('SELECT', 3) return redis.call('KEYS', '*')", 0);
    expect(keys).toContainEqual(expect.stringMatching(/^app:\{interlock.*seat/));
    await stopAll();
    await until(async () => (await connectionsTo(server)).length === 0, 'the connections are closed');
  });

  it('reaches the same locks by every form of address', async () => {
    const { port } = server;
    const path = join(folder, 'redis');
    const held = await (await open(redis(server.url))).acquire('address');
    const backends = [
      redis(`127.0.0.1:${port}`),
      redis({ host: '127.0.0.1', port }),
      redis(path),
      redis({ path }),
    ];
    for (const backend of backends)
      expect((await (await open(backend)).inspect('address'))?.holders[0]?.fence).toBe(held.fence);
  });

  it('refuses an option of ioredis, a wrong password and an unreachable server', async () => {
    await expect(open(redis(server.url, { natMap: {} }))).rejects.toThrow(
      'The Redis option `natMap` needs the package ioredis',
    );
    await expect(open(redis(`redis://shop:wrong@127.0.0.1:${server.port}`))).rejects.toThrow(/WRONGPASS/);
    await expect(open(redis(`redis://127.0.0.1:${await freePort()}`), '2s')).rejects.toThrow(/ECONNREFUSED/);
  });

  it('names the mistake in the address of a cluster or of Sentinels', async () => {
    const nodes = [{ host: '127.0.0.1', port: server.port }];
    await expect(open(redis({ cluster: nodes }))).rejects.toThrow('it is not a cluster node');
    await expect(open(redis({ sentinels: nodes, name: 'locks' }))).rejects.toThrow('it is not a Sentinel');
    const cluster = [{ host: '127.0.0.1', port: await freePort() }, ...nodes];
    const redisOptions = { username: 'shop', password: 'wrong' };
    await expect(open(redis({ cluster, redisOptions }))).rejects.toThrow('the password is wrong');
  });

  it('locks over TLS, and refuses a certificate that is not trusted', async () => {
    const certificate = await Certificate.issue();
    try {
      const port = await freePort();
      const files = ['--tls-cert-file', certificate.file, '--tls-key-file', certificate.keyFile];
      await using own = await RedisServer.start(
        '--tls-port',
        String(port),
        '--tls-auth-clients',
        'no',
        ...files,
      );
      const url = `rediss://127.0.0.1:${port}`;
      await expect(open(redis(url))).rejects.toThrow('its certificate is not trusted');
      const tls = { ca: await certificate.read() };
      await expectHandoff(() => redis(url, { tls, connectionName: 'locks' }));
      await stopAll();
      await until(async () => (await connectionsTo(own)).length === 0, 'the connections are closed');
    } finally {
      await certificate.remove();
    }
  });

  it('reconnects after a restart, and replaces a connection that stopped responding', async () => {
    await using own = await RedisServer.start();
    const locks = await open(redis(own.url));
    const errors: string[] = [];
    locks.events$.subscribe((event) => event.type === 'backend-error' && errors.push(event.error.message));
    await own.restart();
    await until(() => canLock(locks), 'it locks after the restart');
    await own.call('CLIENT', 'PAUSE', 60_000, 'WRITE');
    const stalled = canLock(locks);
    await until(
      () => errors.some((one) => one.includes('has not responded')),
      'the stall is reported',
      60_000,
    );
    await own.call('CLIENT', 'UNPAUSE');
    expect(await stalled).toBe(false);
    await until(() => canLock(locks), 'it locks after the stall');
    await stopAll();
  });

  it('runs the CLI', async () => {
    await (await open(redis(server.url))).acquire('listed');
    const output = new PassThrough();
    const terminal = { input: Readable.from([]), output, notes: output, environment: {} };
    const code = await runCommandLine(['ls', '--url', server.url], terminal);
    expect([code, await text(output.end())]).toEqual([0, expect.stringMatching(/^listed +exclusive/m)]);
  });

  it('locks with Redlock', async () => {
    const durable = ['--appendonly', 'yes', '--appendfsync', 'always'];
    await using first = await RedisServer.start(...durable);
    await using second = await RedisServer.start(...durable);
    await using third = await RedisServer.start(...durable);
    const nodes = [first.url, second.url, third.url];
    await expectHandoff(() => redlock({ nodes, durable: true, nodeTimeout: '2s' }));
    await stopAll();
  });

  it('locks through Sentinels, and closes its connections', async () => {
    const topology = await RedisSentinelTopology.start();
    try {
      const hosts = topology.sentinels.map(({ host, port }) => `${host}:${port}`).join(',');
      await expectHandoff(() =>
        redis(`redis+sentinel://${hosts}/${topology.name}`, { connectionName: 'locks' }),
      );
      const rules = ['on', '>secret', '&*', '+@connection', '+@pubsub', '+sentinel|master'];
      for (const one of topology.sentinelServers) await one.call('ACL', 'SETUSER', 'narrow', ...rules);
      const login = { sentinelUsername: 'narrow', sentinelPassword: 'secret' };
      await open(redis(`redis+sentinel://${hosts}/${topology.name}`, login));
      await expect(open(redis(`redis+sentinel://${hosts}/other`))).rejects.toThrow(
        'the Sentinels monitor no primary with that name',
      );
      const primary = await topology.primary();
      expect(await connectionsTo(primary)).not.toEqual([]);
      await stopAll();
      await until(async () => (await connectionsTo(primary)).length === 0, 'the connections are closed');
    } finally {
      await topology.stop();
    }
  });

  it('locks in a cluster, and closes its connections', async () => {
    const topology = await RedisClusterTopology.start();
    try {
      const cluster = topology.servers.map(({ url }) => url);
      await expectHandoff(() => redis({ cluster, redisOptions: { connectionName: 'locks' } }));
      expect(await connectionsTo(...topology.servers)).not.toEqual([]);
      await stopAll();
      const isClosed = async () => (await connectionsTo(...topology.servers)).length === 0;
      await until(isClosed, 'the connections are closed');
    } finally {
      await topology.stop();
    }
  });
});
