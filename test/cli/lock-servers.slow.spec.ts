import { expect, it } from '@jest/globals';
import { etcd } from '../../lib/backends/etcd/index.js';
import { mongodb } from '../../lib/backends/mongodb/index.js';
import { mysql } from '../../lib/backends/mysql/index.js';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { zookeeper } from '../../lib/backends/zookeeper/index.js';
import { Locks } from '../../lib/core/locks.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { EtcdServer } from '../support/servers/etcd-server.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { ZookeeperServer } from '../support/servers/zookeeper-server.js';
import { untilReady } from '../support/until.js';
import { variants } from '../support/variants.js';
import { runCli } from './run-cli.js';

interface ServerWithStorage {
  readonly name: string;
  readonly start: () => Promise<AsyncDisposable & { readonly url: string }>;
  readonly backend: (url: string) => LockBackend;
  readonly scheme?: string;
}

const SERVERS: readonly ServerWithStorage[] = [
  { name: 'PostgreSQL', start: () => PostgresServer.start(), backend: publicPostgres },
  ...variants<ServerWithStorage>([
    { name: 'ZooKeeper', start: () => ZookeeperServer.start(), backend: zookeeper, scheme: 'zookeeper://' },
    { name: 'MariaDB', start: () => MariadbServer.start(), backend: mysql },
    { name: 'MongoDB', start: () => MongodbServer.startReplicated(), backend: mongodb },
  ]),
];

const lock = (url: string, ...flags: string[]): ReturnType<typeof runCli> =>
  runCli(
    'lock',
    'Seat 12',
    '--url',
    url,
    ...(url.startsWith('postgres') ? ['--schema', 'public'] : []),
    ...flags,
    '--',
    'true',
  );

async function expectSameLock(backend: LockBackend, url: string, ...flags: string[]): Promise<void> {
  const application = new Locks(backend, { prefix: 'interlock', identity: 'web-1', callTimeout: '10s' });
  try {
    const lease = await application.acquire('Seat 12');
    const { code, notes } = await lock(url, ...flags, '--wait', '1s');
    expect(code).toBe(75);
    checkTiming(() => expect(notes).toMatch(/^Waiting .*held by .*web-1.*\nCould not lock .*\n$/));
    await lease.release();
    expect(await lock(url, ...flags)).toMatchObject({ code: 0 });
    await application.acquire('Seat 12');
  } finally {
    await application.stop();
  }
}

it.each(SERVERS)(
  "lock needs --create on an empty $name, and acquires an application's lock",
  async ({ start, backend, scheme = '' }) => {
    await using server = await start();
    const url = scheme + server.url;
    expect(await lock(url)).toMatchObject({
      code: 75,
      notes: expect.stringContaining('. On a first deployment, pass --create.'),
    });
    expect(await lock(url, '--create')).toMatchObject({
      code: 0,
      notes: expect.stringMatching(/^Holding .*\nReleasing .*\n$/),
    });
    await expectSameLock(backend(server.url), url);
  },
);

it("lock acquires an application's lock on etcd", async () => {
  await using server = await EtcdServer.start();
  await expectSameLock(etcd(server.url), `etcd://${server.address}`);
});

it("lock observes the restart quarantine of Redlock, and then acquires an application's lock", async () => {
  await using quorum = await RedisQuorum.start(3);
  const url = `redis+redlock://${quorum.servers.map(({ address }) => address).join(',')}`;
  const refused = await lock(url, '--ttl', '1h', '--wait', '0');
  expect(refused).toMatchObject({ code: 75, notes: expect.stringContaining('may have lost its votes') });
  expect(refused.notes).not.toContain('--create');
  expect(await lock(url, '--ttl', '2s')).toMatchObject({ code: 0 });
  // Uptime has whole seconds, so the next process may observe the quarantine for a second longer.
  for (const server of quorum.servers)
    await untilReady(
      async () => Number(/uptime_in_seconds:(\d+)/.exec(String(await server.call('INFO')))?.[1]) > 2,
      'the end of the quarantine',
    );
  await expectSameLock(quorum.backend(), url, '--ttl', '2s');
});
