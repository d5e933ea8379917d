/** Delivers each request of a call in turn after the call has settled, and after later calls of another instance. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Module, type INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule, type LockBackend, type LockSettings } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { LatchModule } from 'nestjs-interlock/latches';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueModule } from 'nestjs-interlock/queues';
import { redis, redlock } from 'nestjs-interlock/redis';
import { SignalModule } from 'nestjs-interlock/signals';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { SystemClock } from '../../../lib/common/time/clock.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import { HoldingProxy } from './holding-proxy.js';
import { STORIES, type Feature, type Story } from './stories.js';

type PortOf = (port: number) => number;

interface Running {
  readonly ports: readonly number[];
  connect(portOf: PortOf): LockBackend;
  stop(): Promise<void>;
}

interface World {
  readonly name: string;
  /** Default: all. */
  readonly features?: readonly Feature[];
  /** Set if the server cannot make a write conditional on its time. */
  readonly lacksClock?: true;
  readonly isExhaustive?: true;
  start(): Promise<Running>;
}

const HOST = '127.0.0.1';
const DOCUMENT_FEATURES = ['locks', 'jobs', 'latches'] as const;
/** Time for a write that a client sends only after the response to a delayed read. */
const FOLLOW_UP_MS = 200;

function single(
  server: { readonly port: number; stop(): Promise<void> },
  url: string,
  backend: (url: string) => LockBackend,
): Running {
  const { port } = server;
  const connect = (portOf: PortOf): LockBackend => backend(url.replace(`:${port}`, `:${portOf(port)}`));
  return { ports: [port], connect, stop: () => server.stop() };
}

function natMapOf(ports: readonly number[], portOf: PortOf): Record<string, { host: string; port: number }> {
  return Object.fromEntries(ports.map((port) => [`${HOST}:${port}`, { host: HOST, port: portOf(port) }]));
}

const WORLDS: readonly World[] = [
  { name: 'Redis', start: () => RedisServer.start().then((server) => single(server, server.url, redis)) },
  {
    name: 'Redis behind Sentinels',
    isExhaustive: true,
    start: async () => {
      const topology = await RedisSentinelTopology.start();
      const { sentinels, name } = topology;
      const ports = topology.nodes.map(({ port }) => port);
      const connect = (portOf: PortOf) => redis({ sentinels, name, natMap: natMapOf(ports, portOf) });
      return { ports, connect, stop: () => topology.stop() };
    },
  },
  {
    name: 'a Redis cluster',
    isExhaustive: true,
    start: async () => {
      const topology = await RedisClusterTopology.start();
      const ports = topology.servers.map(({ port }) => port);
      const connect = (portOf: PortOf): LockBackend => {
        const natMap = natMapOf(ports, portOf);
        return redis({ cluster: Object.values(natMap), natMap });
      };
      return { ports, connect, stop: () => topology.stop() };
    },
  },
  {
    name: 'Redlock',
    features: ['locks'],
    isExhaustive: true,
    start: async () => {
      const quorum = await RedisQuorum.start(3);
      const ports = quorum.servers.map(({ port }) => port);
      const connect = (portOf: PortOf): LockBackend =>
        redlock({ nodes: ports.map((port) => `redis://${HOST}:${portOf(port)}`), durable: true });
      return { ports, connect, stop: () => quorum.stop() };
    },
  },
  {
    name: 'PostgreSQL',
    start: async () => {
      const server = await PostgresServer.start();
      return single(server, server.url, (url) => postgres(url, { schema: 'public' }));
    },
  },
  ...MYSQL_FLAVORS.map(({ name, start }) => ({
    name,
    start: () => start().then((server) => single(server, server.url, mysql)),
  })),
  {
    name: 'MongoDB',
    features: DOCUMENT_FEATURES,
    start: async () => {
      const server = await MongodbServer.start();
      return single(server, `${server.url}?directConnection=true`, mongodb);
    },
  },
  {
    name: 'ZooKeeper',
    features: DOCUMENT_FEATURES,
    lacksClock: true,
    isExhaustive: true,
    start: () => ZookeeperServer.start().then((server) => single(server, server.address, zookeeper)),
  },
  {
    name: 'etcd',
    features: DOCUMENT_FEATURES,
    lacksClock: true,
    isExhaustive: true,
    start: () => EtcdServer.start().then((server) => single(server, server.address, etcd)),
  },
];

const MODULES = {
  locks: () => [],
  jobs: () => [ScheduleModule.forRoot()],
  latches: () => [LatchModule.forRoot()],
  queues: () => [QueueModule.forRoot()],
  signals: () => [SignalModule.forRoot()],
};

function startApp(backend: LockBackend, features: readonly Feature[], settings: LockSettings) {
  const locks = LockModule.forRoot({ backend, prefix: 'shop', ttl: '2m', startTimeout: '1m', ...settings });
  @Module({ imports: [locks, ...features.flatMap((feature) => MODULES[feature]())] })
  class App {}
  return NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
}

describe.each(WORLDS.filter(({ isExhaustive }) => !IS_SAMPLED || !isExhaustive))('on $name', (world) => {
  const { features = Object.keys(MODULES) as Feature[], lacksClock } = world;
  const stories = STORIES.filter((one) => features.includes(one.feature) && !(lacksClock && one.needsClock));
  let server: Running;
  let other: INestApplicationContext;
  let names = 0;

  beforeAll(async () => {
    server = await world.start();
    other = await startApp(server.connect(Number), features, { callTimeout: '10s' });
  });
  afterAll(async () => {
    await other.close();
    await server.stop();
  });

  async function prepare({ before }: Story): Promise<string> {
    const name = `case-${++names}-a`;
    await before?.(other, name);
    return name;
  }

  /** @returns undefined if the call has fewer requests than `nth` */
  async function isIntact(story: Story, nth: number, disconnects: boolean): Promise<boolean | undefined> {
    await using stack = new AsyncDisposableStack();
    const proxies = await Promise.all(
      server.ports.map(async (port) => stack.use(await HoldingProxy.to(port))),
    );
    const portOf: PortOf = (port) => proxies[server.ports.indexOf(port)]!.port;
    const app = await startApp(server.connect(portOf), [story.feature], {});
    stack.defer(() => app.close());
    // opens the connections, and loads the scripts
    await story.call(app, await prepare(story)).catch(() => undefined);
    const name = await prepare(story);

    for (const proxy of proxies) proxy.hold(nth, disconnects);
    await story.call(app, name).catch(() => undefined);
    if (!proxies.map((proxy) => proxy.disarm()).includes(true)) return undefined;
    await story.later(other, name);
    await Promise.all(proxies.map((proxy) => proxy.deliver()));
    await sleep(FOLLOW_UP_MS);
    return story.isIntact(other, name);
  }

  async function faultsOf(story: Story, disconnects: boolean): Promise<string[]> {
    for (let nth = 1; ; nth++) {
      const result = await isIntact(story, nth, disconnects);
      if (result === undefined) return nth === 1 ? [`${story.title}: nothing was delayed`] : [];
      if (!result) return [story.title];
    }
  }

  it.each(
    variants([
      ['lost its connection', true],
      ['timed out', false],
    ] as const),
  )('a request that has %s undoes no later call', async (_, disconnects) => {
    const faults = await Promise.all(stories.map((story) => faultsOf(story, disconnects)));
    expect(faults.flat()).toEqual([]);
  });

  it("every call takes effect after the server's clock has stepped forward", async () => {
    const system = new SystemClock();
    // For a deadline, that is the same as a local clock which falls behind.
    let behindMs = 0;
    const clock = { now: () => system.now() - behindMs, setTimer: system.setTimer.bind(system) };
    const app = await startApp(server.connect(Number), features, { clock, callTimeout: '10s' });
    await using stack = new AsyncDisposableStack();
    stack.defer(() => app.close());
    const ignored: string[] = [];
    for (const story of STORIES.filter(({ feature }) => features.includes(feature))) {
      const name = await prepare(story);
      await story.later(other, name);
      await story.call(app, await prepare(story)).catch(() => undefined);
      behindMs += 11_000;
      await story.call(app, name);
      if (await story.isIntact(other, name)) ignored.push(story.title);
    }
    expect(ignored).toEqual([]);
  });
});
