import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import type { LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { MysqlProxyConnection, PostgresProxyConnection } from '../support/network/sql-protocol.js';
import { FaultProxy, type CommandFilter, type ProxyProtocol } from '../support/network/fault-proxy.js';
import { FaultRun, nowMs, VISIBILITY_MS } from './fault-run.js';
import { IS_SAMPLED } from '../support/variants.js';

/**
 * Repetitions per fault. For a thorough run: `QUEUE_FAULT_RUNS=25 node scripts/test/main.mjs test/queues/faults.slow.spec.ts`.
 */
const RUNS = Number(process.env['QUEUE_FAULT_RUNS'] ?? (IS_SAMPLED ? 1 : 2));
const CHILD = 'test/queues/queue-child';
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always'];

const runs = Array.from({ length: RUNS }, (_, nth) => nth + 1);

interface Server {
  readonly url: string;
  readonly port: number;
  restart(): Promise<unknown>;
  stop(): Promise<void>;
}

/** A durable server and its clients. */
interface FaultTarget {
  readonly name: string;
  readonly start: () => Promise<Server>;
  readonly create: (url: string) => LockBackend;
  /** For a child process. */
  readonly target: (url: string) => object;
  readonly line?: ProxyProtocol;
  /** Matches queue operations. */
  readonly steps: CommandFilter;
}

const isOfQueues: CommandFilter = (names) => names.includes('interlock_queue_');
const TARGETS: readonly FaultTarget[] = [
  {
    name: 'Redis',
    start: () => RedisServer.start(...DURABLE),
    create: (url) => redis(url),
    target: (url) => ({ port: Number(new URL(url).port) }),
    steps: ([name = '']) => /^evalsha$/i.test(name),
  },
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    create: (url) => postgres(url, { schema: 'public', max: 3 }),
    target: (url) => ({ postgres: url }),
    line: PostgresProxyConnection,
    steps: isOfQueues,
  },
  {
    name: 'MariaDB',
    start: () => MariadbServer.start(),
    create: (url) => mysql(url, { connectionLimit: 3 }),
    target: (url) => ({ mysql: url }),
    line: MysqlProxyConnection,
    steps: isOfQueues,
  },
];

async function runScenario(
  create: () => LockBackend,
  trouble: (run: FaultRun) => Promise<void>,
): Promise<void> {
  const run = new FaultRun(create);
  try {
    await run.consumers(2);
    await trouble(run);
    expect(await run.judge()).toEqual([]);
    checkTiming(() => expect(run.delays).toEqual([]));
  } finally {
    await run.close();
  }
}

describe.each(TARGETS)('queues under faults on $name', ({ name, start, create, target, line, steps }) => {
  let library: CompiledLibrary;
  let server: Server;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    library = await CompiledLibrary.make(CHILD);
    server = await start();
  });
  afterAll(async () => {
    await server.stop();
    await library[Symbol.asyncDispose]();
  });

  const onServer = (): LockBackend => create(server.url);
  const through = (wire: FaultProxy) => (): LockBackend =>
    create(server.url.replace(`:${server.port}`, `:${wire.port}`));

  // Both end in a visibility timeout, so a sampled run has one of them on each server.
  const isPaused = name === 'Redis';

  if (!IS_SAMPLED || !isPaused)
    it.each(runs)('a consumer is killed (%i)', async () => {
      await runScenario(onServer, async (run) => {
        const { child, works } = await run.victim(library.pathOf(CHILD), target(server.url));
        run.push();
        await works;
        child.kill('SIGKILL');
        const killedMs = nowMs();
        await sleep(VISIBILITY_MS + 2_000);
        run.checkRedelivery(killedMs);
      });
    });

  if (!IS_SAMPLED || isPaused)
    it.each(runs)('a consumer is paused beyond its visibility timeout, then resumes (%i)', async () => {
      await runScenario(onServer, async (run) => {
        const { child, works } = await run.victim(library.pathOf(CHILD), target(server.url), 300);
        run.push();
        await works;
        child.kill('SIGSTOP');
        const frozenMs = nowMs();
        await sleep(VISIBILITY_MS + 2_000);
        run.checkRedelivery(frozenMs);
        child.kill('SIGCONT');
      });
    });

  it.each(runs)('the server is killed and restarts with its data (%i)', async () => {
    await runScenario(onServer, async (run) => {
      run.push();
      await sleep(300 + Math.random() * 200);
      await server.restart();
    });
  });

  it.each(runs)('all connections are cut (%i)', async () => {
    await using wire = await FaultProxy.to(server.port, Math.random, line);
    await runScenario(through(wire), async (run) => {
      run.push();
      for (let time = 0; time < 5; time++) {
        await sleep(50 + Math.random() * 150);
        wire.cut();
      }
    });
  });

  it.each(runs)('replies are lost (%i)', async () => {
    await using wire = await FaultProxy.to(server.port, Math.random, line);
    await runScenario(through(wire), async (run) => {
      run.push();
      for (let time = 0; time < 8; time++) {
        await sleep(50 + Math.random() * 50);
        const stopped = wire.loseReply(steps);
        await Promise.race([stopped.arrived, sleep(1_000)]);
      }
    });
  });
});

describe('queues on Redis with two replicas that have to acknowledge', () => {
  let world: RedisSentinelTopology;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    world = await RedisSentinelTopology.start();
  });
  afterAll(() => world.stop());

  it.each(runs)('the primary dies (%i)', async () => {
    const { sentinels, name } = world;
    const create = (): LockBackend => redis({ sentinels, name, replicas: 2, replicaTimeout: 200 });
    await runScenario(create, async (run) => {
      run.push();
      await sleep(300 + Math.random() * 200);
      const before = await world.primary();
      await before.kill();
      await world.successorOf(before);
      await world.heal();
    });
  });
});
