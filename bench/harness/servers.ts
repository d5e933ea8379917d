import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { Redis } from 'ioredis';
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { MariadbServer } from '../../test/support/servers/mariadb-server.js';
import { MongodbServer } from '../../test/support/servers/mongodb-server.js';
import { Pgbouncer } from '../../test/support/servers/pgbouncer.js';
import { PostgresServer } from '../../test/support/servers/postgres-server.js';
import { RedisQuorum } from '../../test/support/servers/redis-quorum.js';
import { RedisServer } from '../../test/support/servers/redis-server.js';
import { until } from '../../test/support/until.js';
import type { ServerName } from '../libraries/library.js';
import { pinServer } from './cores.js';
import { cpuTimeMs } from '../meters/cpu-time.js';

interface Server {
  readonly url: string;
  /** Its name and version, unless another server has the same. */
  readonly title?: string;
  /** Whether it has a core of its own. */
  readonly apart: boolean;
  readonly processIds: readonly number[];
  stop(): Promise<void>;
}

const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

const START: Readonly<Record<ServerName, () => Promise<Server>>> = {
  redis: startRedis,
  replicated: startReplicated,
  quorum: startQuorum,
  postgres: startPostgres,
  pgbouncer: startPgbouncer,
  mariadb: startMariadb,
  mongodb: startMongodb,
  'durable-postgres': async () =>
    withLatency(await startPostgres('fsync=on', 'synchronous_commit=on', 'full_page_writes=on')),
  'durable-mariadb': async () => withLatency(await startMariadb('--innodb-flush-log-at-trx-commit=1')),
};

/** Starts a scenario's servers, and stops them even on an interrupt. */
export class Servers {
  private readonly running = new Map<ServerName, Server>();

  private readonly onSignal = (): void => void this.stop().finally(() => process.exit(1));

  /** Always starts Redis. */
  static async start(names: readonly ServerName[] = []): Promise<Servers> {
    await ensure();
    const servers = new Servers();
    for (const signal of SIGNALS) process.once(signal, servers.onSignal);
    try {
      for (const name of new Set<ServerName>(['redis', ...names]))
        servers.running.set(name, await START[name]());
    } catch (error) {
      await servers.stop();
      throw error;
    }
    return servers;
  }

  urlOf(name: ServerName): string {
    const server = this.running.get(name);
    if (!server) throw new Error(`The server ${name} was not started.`);
    return server.url;
  }

  /** Processor time of a server so far. */
  cpuMsOf(name: ServerName): number {
    return cpuTimeMs(this.running.get(name)?.processIds ?? []);
  }

  get titles(): readonly string[] {
    return [...this.running.values()].flatMap(({ title }) => title ?? []);
  }

  get areApart(): boolean {
    return [...this.running.values()].every(({ apart }) => apart);
  }

  async stop(): Promise<void> {
    await Promise.all([...this.running.values()].map((server) => server.stop()));
    this.running.clear();
    for (const signal of SIGNALS) process.off(signal, this.onSignal);
  }
}

/** Puts a server behind a proxy process that adds network latency. */
async function withLatency(server: Server): Promise<Server> {
  const url = new URL(server.url);
  const proxy = fork(new URL('./latency-proxy.mjs', import.meta.url), [url.port], { execArgv: [] });
  const [{ port }] = (await once(proxy, 'message')) as [AddressInfo];
  url.port = String(port);
  const stop = (): Promise<void> => {
    proxy.kill();
    return server.stop();
  };
  return { ...server, url: url.href, stop };
}

async function startRedis(): Promise<Server> {
  const server = await RedisServer.start();
  const client = new Redis(server.url);
  const info = await client.info('server');
  await client.quit();
  const processId = Number(/process_id:(\d+)/.exec(info)?.[1]);
  return {
    url: server.url,
    processIds: [processId],
    title: `Redis ${/redis_version:(\S+)/.exec(info)?.[1] ?? 'unknown'}`,
    apart: pinServer(processId),
    stop: () => server.stop(),
  };
}

async function startReplicated(): Promise<Server> {
  const pair = await RedisQuorum.start(2, ['--repl-diskless-sync-delay', '0']);
  const { servers } = pair;
  const primary = pair.server(0);
  await pair.server(1).call('REPLICAOF', '127.0.0.1', primary.port);
  const isOnline = async (): Promise<boolean> =>
    String(await primary.call('INFO', 'replication')).includes('state=online');
  await until(isOnline, 'the replica');
  return {
    url: primary.url,
    processIds: servers.map(({ processId }) => processId),
    apart: servers.every(({ processId }) => pinServer(processId)),
    stop: () => pair.stop(),
  };
}

/** The nodes use AOF, which lets them vote right after startup, but do not fsync. */
async function startQuorum(): Promise<Server> {
  const quorum = await RedisQuorum.start(5, ['--appendonly', 'yes', '--appendfsync', 'no']);
  const { servers, urls } = quorum;
  return {
    url: urls.join(),
    processIds: servers.map(({ processId }) => processId),
    apart: servers.every(({ processId }) => pinServer(processId)),
    stop: () => quorum.stop(),
  };
}

async function startPostgres(...settings: string[]): Promise<Server> {
  const server = await PostgresServer.start(...settings);
  const apart = server.processIds.map(pinServer);
  const [row] = await server.query('SHOW server_version');
  return {
    url: server.url,
    // another process for each connection
    get processIds() {
      return server.processIds;
    },
    title: `PostgreSQL ${String(row?.['server_version']).split(' ', 1)[0]}`,
    apart: apart.every(Boolean),
    stop: () => server.stop(),
  };
}

async function startPgbouncer(): Promise<Server> {
  const server = await PostgresServer.start();
  const pooler = await Pgbouncer.start(server);
  const { processIds } = server;
  const stop = (): Promise<void> => pooler.stop().finally(() => server.stop());
  return { url: pooler.url, processIds, apart: processIds.every(pinServer), stop };
}

async function startMariadb(...settings: string[]): Promise<Server> {
  const server = await MariadbServer.start(...settings);
  const [anyThread = NaN] = server.processIds;
  const [row] = await server.query('SELECT VERSION() AS version');
  return {
    url: server.url,
    processIds: [anyThread],
    title: `MariaDB ${String(row?.['version']).split('-', 1)[0]}`,
    apart: pinServer(anyThread),
    stop: () => server.stop(),
  };
}

async function startMongodb(): Promise<Server> {
  await ensure(['mongodb']);
  const server = await MongodbServer.startReplicated();
  const { processIds } = server;
  return {
    url: server.url,
    processIds,
    title: `MongoDB ${await server.version()}`,
    apart: processIds.every(pinServer),
    stop: () => server.stop(),
  };
}
