import { cp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { untilReady } from '../../../support/until.js';
import { ClockShim } from '../../../support/servers/clock-shim.js';
import { RedisClusterTopology } from '../../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { PREFIX } from '../actor-pool.js';
import type { Letter } from '../fault-table.js';
import { RedisNetwork } from '../networks/redis.js';
import type { Network } from '../network.js';
import type { Denial, Servers, Successors, Topology } from '../topology.js';

/** Acknowledged writes are durable. */
export const SETTINGS = [
  ['--appendonly', 'yes', '--appendfsync', 'always'],
  ['--enable-debug-command', 'local', '--enable-protected-configs', 'yes'],
  ['--loading-process-events-interval-bytes', '1024'],
].flat();
/** At 2 ms each, loading them lasts until the fault is ended. */
const FILLERS = 20_000;
/** More than the kernel buffers for a loopback connection. */
const BACKLOG_BYTES = 32 * 2 ** 20;
/** Matches the errors for a connection that was just lost. */
const DISCONNECTED =
  'cannot be reached|not respond|no connection|connection was closed|retries per request|isn.t writeable';

/** The fault injection shared by all Redis topologies. */
export abstract class RedisTopology implements Topology, Servers {
  abstract readonly letter: Letter;
  abstract readonly connections: number;
  readonly kind: string = 'redis';
  readonly isOneProcess = false;
  readonly idleTimers = 0;
  readonly isPolled = false;
  readonly restartPauseMs: number | undefined = 2_000;
  readonly servers = this;

  abstract network(): Promise<Network>;
  abstract get nodes(): readonly RedisServer[];
  abstract primaries(): Promise<readonly RedisServer[]>;
  abstract primaryOf(key: string): Promise<RedisServer>;
  abstract heal(): Promise<void>;
  abstract stop(): Promise<void>;

  pids(): readonly number[] {
    return this.nodes.map(({ processId }) => processId);
  }

  async leftovers(stem: string): Promise<string[]> {
    const names = await this.onPrimaries(async (server) => (await server.call('KEYS', '*')) as string[]);
    return names.flat().filter((name) => name.includes(stem) && !/:fence$|:gone:/.test(name));
  }

  async freeze(): Promise<void> {
    for (const server of await this.primaries()) server.freeze();
  }

  async thaw(): Promise<void> {
    for (const node of this.nodes) node.thaw();
  }

  async crash(key: string, downMs: number): Promise<void> {
    const server = await this.primaryOf(key);
    await server.kill();
    await sleep(downMs);
    await server.restart();
  }

  async wipe(key: string, nth: number): Promise<void> {
    if (nth % 2 === 0) await this.onPrimaries((server) => server.call('FLUSHALL'));
    else await (await this.primaryOf(key)).call('DEL', `{${PREFIX}:${key}}`);
  }

  erase(): Promise<void> {
    return this.replaceData(async () => undefined);
  }

  async backUp(): Promise<() => Promise<void>> {
    for (const server of this.dataNodes) await backUpData(server);
    return () => this.replaceData(restoreData);
  }

  async restartEmpty(key: string): Promise<void> {
    await this.restartPrimary(await this.primaryOf(key), async () => undefined);
  }

  async snapshot(key: string): Promise<() => Promise<void>> {
    const primary = await this.primaryOf(key);
    await backUpData(primary);
    return () => this.restartPrimary(primary, restoreData);
  }

  protected async setAutomaticFailover(_isOn: boolean): Promise<void> {}

  /** With the default timers, a supervisor restarts a primary long before a replica would take over. */
  private async restartPrimary(primary: RedisServer, create: (path: string) => Promise<void>): Promise<void> {
    await this.setAutomaticFailover(false);
    await this.replaceData(create, [primary]);
    await this.setAutomaticFailover(true);
  }

  /** Primaries and replicas. */
  protected get dataNodes(): readonly RedisServer[] {
    return this.nodes;
  }

  /** Stops all these nodes first, so that none of them brings the data back. */
  private async replaceData(create: (path: string) => Promise<void>, nodes = this.dataNodes): Promise<void> {
    const folders = nodes.map(dataFolderOf);
    await Promise.all(nodes.map((server) => server.kill()));
    for (const folder of folders) {
      await rm(folder, { recursive: true, force: true });
      await create(folder);
    }
    await Promise.all(nodes.map((server) => server.restart()));
    await this.heal();
  }

  async disconnectAll(): Promise<void> {
    await this.onPrimaries((server) => server.call('CLIENT', 'KILL', 'TYPE', 'normal'));
    await this.onPrimaries((server) => server.call('CLIENT', 'KILL', 'TYPE', 'pubsub'));
  }

  async keepBusy(key: string, ms: number, nth: number): Promise<void> {
    const ways = this.blockingCommands(ms);
    const way = ways[nth % ways.length] ?? [];
    const server = await this.primaryOf(key);
    const answer = server.call(way[0] ?? '', ...way.slice(1)).catch(() => undefined);
    await Promise.all([answer, sleep(ms)]);
  }

  /** Commands that block the server for `ms`. */
  protected blockingCommands(ms: number): string[][] {
    return [['CLIENT', 'PAUSE', String(Math.round(ms)), 'WRITE']];
  }

  get denials(): readonly Denial[] {
    return [
      this.setting('OOM', /\(OOM/, 'maxmemory', '1', '0', true),
      this.setting('NOREPLICAS', /\(NOREPLICAS/, 'min-replicas-to-write', '9', '0'),
      this.permission(),
      {
        name: 'SCRIPT FLUSH',
        begin: () => this.toAll('SCRIPT', 'FLUSH'),
        end: async () => undefined,
      },
    ];
  }

  async requests(): Promise<number> {
    const counts = await this.onPrimaries(async (server) => {
      const stats = (await server.info('commandstats')).get('cmdstat_evalsha') ?? '';
      return Number(/calls=(\d+)/.exec(stats)?.[1] ?? 0);
    });
    return counts.reduce((sum, count) => sum + count, 0);
  }

  /** Makes each node the replica of a new server. */
  protected async replaceNodes(): Promise<Successors> {
    const successors = await Promise.all(this.nodes.map(() => RedisServer.launch({ settings: SETTINGS })));
    const ports = successors.map(({ port }) => port);
    await Promise.all(this.nodes.map((node, at) => node.call('REPLICAOF', '127.0.0.1', ports[at]!)));
    const restore = async (): Promise<void> => {
      await this.toAll('REPLICAOF', 'NO', 'ONE');
      await Promise.all(successors.map((server) => server.stop()));
    };
    return { ports, [Symbol.asyncDispose]: restore };
  }

  protected async onPrimaries<T>(step: (server: RedisServer) => Promise<T>): Promise<T[]> {
    return Promise.all((await this.primaries()).map(step));
  }

  protected async toAll(command: string, ...given: string[]): Promise<void> {
    await this.onPrimaries((server) => server.call(command, ...given));
  }

  private setting(
    name: string,
    error: RegExp,
    setting: string,
    bad: string,
    good: string,
    releases = false,
  ): Denial {
    return {
      name,
      error,
      releases,
      begin: () => this.toAll('CONFIG', 'SET', setting, bad),
      end: () => this.toAll('CONFIG', 'SET', setting, good),
    };
  }

  private permission(): Denial {
    return {
      name: 'NOPERM',
      error: /\(NOPERM/,
      begin: () => this.toAll('ACL', 'SETUSER', 'default', '-evalsha'),
      end: () => this.toAll('ACL', 'SETUSER', 'default', '+evalsha'),
    };
  }
}

/** One server. */
export class SingleRedisTopology extends RedisTopology {
  readonly letter = 'R';
  readonly connections = 2;

  private constructor(
    private readonly server: RedisServer,
    private readonly clock: ClockShim,
    /** Stays connected while new connections are refused. */
    private readonly admin: Redis,
  ) {
    super();
  }

  static async start(): Promise<SingleRedisTopology> {
    const clock = await ClockShim.compile();
    const server = await RedisServer.launch({ settings: SETTINGS, environment: clock.environment });
    const admin = new Redis({ port: server.port, retryStrategy: () => 20, maxRetriesPerRequest: null });
    admin.on('error', () => undefined);
    return new SingleRedisTopology(server, clock, admin);
  }

  get nodes(): readonly RedisServer[] {
    return [this.server];
  }

  async primaries(): Promise<readonly RedisServer[]> {
    return this.nodes;
  }

  async primaryOf(): Promise<RedisServer> {
    return this.server;
  }

  network(): Promise<Network> {
    const { port } = this.server;
    return RedisNetwork.to([port], (portOf) => ({ target: { host: '127.0.0.1', port: portOf(port) } }));
  }

  resp2Network(): Promise<Network> {
    const { port } = this.server;
    return RedisNetwork.to([port], (portOf) => ({
      target: { host: '127.0.0.1', port: portOf(port), protocol: 2 },
    }));
  }

  protected override blockingCommands(ms: number): string[][] {
    return [
      ['DEBUG', 'SLEEP', String(ms / 1_000)],
      ['CLIENT', 'PAUSE', String(Math.round(ms)), 'ALL'],
      [
        'EVAL',
        `local t = redis.call('TIME'); local e = t[1] * 1000 + t[2] / 1000 + ${Math.round(ms)}; repeat t = redis.call('TIME') until t[1] * 1000 + t[2] / 1000 > e`,
        '0',
      ],
      ...super.blockingCommands(ms),
    ];
  }

  override get denials(): readonly Denial[] {
    const { admin } = this;
    // With RESP3, a connection that also subscribes has the type pubsub.
    const disconnectActors = (): Promise<unknown> =>
      Promise.all(['normal', 'pubsub'].map((type) => admin.call('CLIENT', 'KILL', 'TYPE', type)));
    const isLoading = async (state: string): Promise<boolean> =>
      (await this.server.info('persistence')).get('loading') === state;
    return [
      ...super.denials,
      {
        name: 'READONLY',
        // The backend reconnects, in case the address leads to a new primary.
        error: /\(READONLY|no connection/,
        begin: () => this.toAll('REPLICAOF', '127.0.0.1', '1'),
        end: () => this.toAll('REPLICAOF', 'NO', 'ONE'),
      },
      {
        name: 'LOADING',
        error: new RegExp(`\\(LOADING|${DISCONNECTED}`),
        begin: async () => {
          await admin.call('DEBUG', 'POPULATE', FILLERS);
          await admin.call('CONFIG', 'SET', 'key-load-delay', '2000');
          admin.call('DEBUG', 'RELOAD').catch(() => undefined);
          await untilReady(() => isLoading('1'), 'the server loads');
        },
        end: async () => {
          await this.server.call('CONFIG', 'SET', 'key-load-delay', '0');
          await untilReady(() => isLoading('0'), 'the server has loaded');
        },
      },
      {
        name: 'WRONGPASS',
        error: new RegExp(`NOAUTH|WRONGPASS|password|${DISCONNECTED}`),
        begin: async () => {
          await admin.call('ACL', 'SETUSER', 'default', 'resetpass', '>secret');
          await disconnectActors();
        },
        end: async () => void (await admin.call('ACL', 'SETUSER', 'default', 'nopass')),
      },
      {
        name: 'connection limit',
        error: new RegExp(`its connection limit|${DISCONNECTED}`),
        begin: async () => {
          await admin.call('CONFIG', 'SET', 'maxclients', '1');
          await disconnectActors();
        },
        end: async () => void (await admin.call('CONFIG', 'SET', 'maxclients', '10000')),
      },
    ];
  }

  demote(): Promise<Successors> {
    return this.replaceNodes();
  }

  shiftClock(ms: number): Promise<void> {
    return this.clock.shift(ms);
  }

  async evict(ready: () => Promise<void>): Promise<void> {
    await this.toAll('CONFIG', 'SET', 'maxmemory', '1gb');
    await this.toAll('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru');
    try {
      await ready();
      await this.toAll('CONFIG', 'SET', 'maxmemory', '1');
    } finally {
      await this.toAll('CONFIG', 'SET', 'maxmemory', '0');
      await this.toAll('CONFIG', 'SET', 'maxmemory-policy', 'noeviction');
    }
  }

  async heal(): Promise<void> {
    this.server.thaw();
    if (!this.server.alive) await this.server.restart();
    await this.clock.shift(0);
  }

  async stop(): Promise<void> {
    this.admin.disconnect();
    await this.server.stop();
    await this.clock[Symbol.asyncDispose]();
  }
}

/** Redis with Sentinel. The lock service named `careful` waits for a replica. */
export class SentinelTopology extends RedisTopology {
  readonly letter = 'S';
  /** Two services, each connected to the primary and one or two Sentinels. */
  readonly connections = 8;

  private constructor(private readonly topology: RedisSentinelTopology) {
    super();
  }

  static async start(): Promise<SentinelTopology> {
    return new SentinelTopology(await RedisSentinelTopology.start(...SETTINGS));
  }

  get nodes(): readonly RedisServer[] {
    return this.topology.nodes;
  }

  protected override get dataNodes(): readonly RedisServer[] {
    return this.topology.servers;
  }

  async primaries(): Promise<readonly RedisServer[]> {
    return [await this.topology.primary()];
  }

  primaryOf(): Promise<RedisServer> {
    return this.topology.primary();
  }

  network(): Promise<Network> {
    const { nodes, sentinelServers, name } = this.topology;
    return RedisNetwork.to(
      nodes.map(({ port }) => port),
      (portOf) => {
        const sentinels = sentinelServers.map(({ port }) => ({ host: '127.0.0.1', port: portOf(port) }));
        const natMap = natMapOf(nodes, portOf);
        const target = { sentinels, name, natMap };
        return { target, careful: { ...target, replicas: 1, replicaTimeout: 200 } };
      },
    );
  }

  /** Fails over cleanly or with data loss, depending on the run. */
  async failOver(_key: string, nth: number): Promise<void> {
    if (nth % 3 === 1) await this.topology.failOver();
    else await this.topology.losingFailOver();
  }

  async stallReplication(key: string): Promise<() => Promise<void>> {
    const primary = await this.topology.primary();
    const kill = await stallLinks(primary, await this.topology.replicas(), key);
    return async () => {
      await kill();
      await this.topology.successorOf(primary);
    };
  }

  protected override setAutomaticFailover(isOn: boolean): Promise<void> {
    return this.topology.setAutomaticFailover(isOn);
  }

  heal(): Promise<void> {
    return this.topology.heal();
  }

  stop(): Promise<void> {
    return this.topology.stop();
  }
}

/** Three primaries with a replica each. */
export class ClusterTopology extends RedisTopology {
  readonly letter = 'C';
  readonly connections = 7;

  private constructor(private readonly topology: RedisClusterTopology) {
    super();
  }

  static async start(): Promise<ClusterTopology> {
    return new ClusterTopology(await RedisClusterTopology.start(...SETTINGS));
  }

  get nodes(): readonly RedisServer[] {
    return this.topology.servers;
  }

  primaries(): Promise<readonly RedisServer[]> {
    return this.topology.primaries();
  }

  primaryOf(key: string): Promise<RedisServer> {
    return this.topology.primaryOf(`${PREFIX}:${key}`);
  }

  network(): Promise<Network> {
    return this.networkWith({});
  }

  resp2Network(): Promise<Network> {
    return this.networkWith({ protocol: 2 });
  }

  private networkWith(redisOptions: object): Promise<Network> {
    const { servers } = this.topology;
    return RedisNetwork.to(
      servers.map(({ port }) => port),
      (portOf) => {
        const cluster = servers.map(({ port }) => ({ host: '127.0.0.1', port: portOf(port) }));
        return { target: { cluster, natMap: natMapOf(servers, portOf), redisOptions } };
      },
    );
  }

  /** A restarted primary rejects writes for two seconds and forwards no messages until it has found its peers. */
  override async crash(key: string, downMs: number): Promise<void> {
    await super.crash(key, downMs);
    await this.topology.settle();
  }

  /** Promotes a replica, migrates the slot or pauses another shard, depending on the run. */
  async failOver(key: string, nth: number): Promise<void> {
    const { topology } = this;
    const primary = await this.primaryOf(key);
    if (nth % 3 === 0) return void (await topology.failOver(primary));
    const others = (await topology.primaries()).filter((server) => server !== primary);
    const [other] = others;
    if (!other) throw new Error('there is only one primary');
    if (nth % 3 === 1) {
      const move = await topology.beginMove(await topology.slotOf(`${PREFIX}:${key}`), other);
      await sleep(200);
      await move.moveKeys();
      return move.finish();
    }
    const lost = [other, await topology.replicaOf(other)];
    for (const server of lost) server.freeze();
    await sleep(2_000);
    for (const server of lost) server.thaw();
  }

  async stallReplication(key: string): Promise<() => Promise<void>> {
    const primary = await this.primaryOf(key);
    const replica = await this.topology.replicaOf(primary);
    const kill = await stallLinks(primary, [replica], key);
    return async () => {
      await kill();
      await this.topology.untilPromoted(replica);
    };
  }

  protected override setAutomaticFailover(isOn: boolean): Promise<void> {
    return this.topology.setAutomaticFailover(isOn);
  }

  heal(): Promise<void> {
    return this.topology.heal();
  }

  stop(): Promise<void> {
    return this.topology.stop();
  }
}

function dataFolderOf({ folder }: RedisServer): string {
  return join(folder, 'appendonlydir');
}

async function backUpData(server: RedisServer): Promise<void> {
  const data = dataFolderOf(server);
  server.freeze();
  await cp(data, `${data}.backup`, { recursive: true }).finally(() => server.thaw());
}

function restoreData(data: string): Promise<void> {
  return rename(`${data}.backup`, data);
}

/**
 * Pauses the replicas and fills their links, so that later writes stay in the primary's memory. Returns a function
 * that kills the primary and resumes them.
 */
async function stallLinks(
  primary: RedisServer,
  replicas: readonly RedisServer[],
  key: string,
): Promise<() => Promise<void>> {
  for (const replica of replicas) replica.freeze();
  await primary.call('SET', `{${PREFIX}:${key}}:backlog`, 'x'.repeat(BACKLOG_BYTES));
  return async () => {
    await primary.kill();
    for (const replica of replicas) replica.thaw();
  };
}

function natMapOf(
  servers: readonly RedisServer[],
  portOf: (port: number) => number,
): Record<string, { host: string; port: number }> {
  const entries = servers.map(
    ({ port, address }) => [address, { host: '127.0.0.1', port: portOf(port) }] as const,
  );
  return Object.fromEntries(entries);
}
