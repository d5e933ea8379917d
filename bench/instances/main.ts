/**
 * Counts the connections, requests and bytes of many instances on one server. It measures no times, so all
 * instances share this process.
 */
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { EtcdServer } from '../../test/support/servers/etcd-server.js';
import { MariadbServer } from '../../test/support/servers/mariadb-server.js';
import { MongodbServer } from '../../test/support/servers/mongodb-server.js';
import { PostgresServer } from '../../test/support/servers/postgres-server.js';
import { RedisServer } from '../../test/support/servers/redis-server.js';
import { ZookeeperServer } from '../../test/support/servers/zookeeper-server.js';
import { commandsSent, countCalls } from '../meters/command-count.js';
import { countRequests } from '../meters/request-counter.js';
import { startIdle, stopIdle } from '../tasks/idle.js';

const JOBS = 10;
const STARTUP_MS = 100_000;
/** Pools close their spare connections after a minute. */
const MIN_IDLE_MS = 65_000;
const COUNT_SECONDS = 30;
const TICK_MS = 10_000;

interface Backend {
  start(): Promise<AsyncDisposable & { readonly url: string }>;
  /** For a protocol whose requests the proxy cannot tell apart. */
  countInDriver?(): unknown;
}

const BACKENDS: Readonly<Record<string, Backend>> = {
  redis: { start: () => RedisServer.start() },
  postgres: { start: () => PostgresServer.start('max_connections=1000') },
  mariadb: { start: () => MariadbServer.start('--max-connections=1000') },
  mongodb: { start: () => MongodbServer.startReplicated() },
  zookeeper: {
    start: () => ZookeeperServer.start('tickTime=2000'),
    countInDriver: () => import('../libraries/zookeeper/count.js'),
  },
  etcd: {
    start: () => EtcdServer.start('--heartbeat-interval=100', '--election-timeout=1000'),
    countInDriver: () => {
      const require = createRequire(import.meta.url);
      const { Client } = require('@grpc/grpc-js') as { Client: { prototype: object } };
      countCalls(Client.prototype, 'makeUnaryRequest', 'makeBidiStreamRequest');
    },
  },
};

async function measure(name: string, backend: Backend, instances: number): Promise<object> {
  await backend.countInDriver?.();
  await using server = await backend.start();
  const address = new URL(server.url.includes('://') ? server.url : `${name}://${server.url}`);
  await using proxy = await countRequests(address);
  const url = Object.assign(address, { port: proxy.port }).href;
  const requestsSoFar = (): number => (backend.countInDriver ? commandsSent() : proxy.commands);
  const tick = new Date(Date.now() + STARTUP_MS + MIN_IDLE_MS);
  const jobs = { count: JOBS, cron: `${tick.getSeconds()} ${tick.getMinutes()} * * * *` };
  try {
    for (let started = 0; started < instances; started++)
      await startIdle({ url, prefix: 'interlock', features: ['election', 'job'], queues: 0, jobs });
    const untilTickMs = tick.getTime() - Date.now();
    if (untilTickMs < MIN_IDLE_MS) throw new Error('The instances started too slowly; use fewer.');
    await sleep(untilTickMs - (COUNT_SECONDS + 3) * 1_000);

    let bytes = 0;
    proxy.onReply = (chunk) => void (bytes += chunk.length);
    const requestsBefore = requestsSoFar();
    await sleep(COUNT_SECONDS * 1_000);
    const idle = {
      connections: proxy.connections,
      requestsPerSecond: (requestsSoFar() - requestsBefore) / COUNT_SECONDS,
      responseBytesPerSecond: bytes / COUNT_SECONDS,
    };

    let connectionsAtTick = 0;
    while (Date.now() < tick.getTime() + TICK_MS) {
      await sleep(20);
      connectionsAtTick = Math.max(connectionsAtTick, proxy.connections);
    }
    return { backend: name, instances, idle, connectionsAtTick };
  } finally {
    await stopIdle({});
  }
}

const [chosen = '', count = ''] = process.argv.slice(2);
const known = BACKENDS[chosen];
if (!known || !/^[1-9]\d*$/.test(count))
  throw new Error(`Pass a backend (${Object.keys(BACKENDS).join(', ')}) and the number of instances.`);
console.log(JSON.stringify(await measure(chosen, known, Number(count))));
