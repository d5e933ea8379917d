import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import type { LockBackend } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { faultRuns } from '../support/fault-runs.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { SignalRun } from './signal-run.js';

const CHILD = 'test/signals/support/signal-child';
const runs = faultRuns('SIGNAL_FAULT_RUNS');

describe('signals that are sent while', () => {
  let library: CompiledLibrary;
  let server: RedisServer;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    library = await CompiledLibrary.make(CHILD);
    server = await RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always');
  });
  afterAll(async () => {
    await server.stop();
    await library[Symbol.asyncDispose]();
  });

  const play = async (
    create: () => LockBackend,
    trouble: (run: SignalRun) => Promise<void>,
    mayForget = false,
  ): Promise<void> => {
    const run = new SignalRun(create);
    try {
      await run.listen();
      await trouble(run);
      expect(await run.judge(mayForget)).toEqual([]);
      checkTiming(() => expect(run.delays).toEqual([]));
    } finally {
      await run.close();
    }
  };
  const onServer = (): LockBackend => redis(server.url);

  it.each(runs)('a waiter is killed (%i)', async () => {
    await play(onServer, async (run) => {
      const child = await run.victim(library.pathOf(CHILD), { url: server.url });
      await run.send();
      await sleep(200 + Math.random() * 300);
      child.kill('SIGKILL');
      run.isGone();
    });
  });

  it.each(runs)('a waiter is paused beyond its lease, then resumes (%i)', async () => {
    await play(onServer, async (run) => {
      const child = await run.victim(library.pathOf(CHILD), { url: server.url });
      await run.send();
      await sleep(200 + Math.random() * 300);
      child.kill('SIGSTOP');
      run.isGone();
      await sleep(2_000);
      child.kill('SIGCONT');
    });
  });

  it.each(runs)('the server is killed and restarts with its data (%i)', async () => {
    await play(onServer, async (run) => {
      await run.send();
      await sleep(200 + Math.random() * 300);
      await server.restart();
    });
  });

  it.each(runs)('all connections are dropped repeatedly (%i)', async () => {
    await using wire = await FaultProxy.to(server.port);
    await play(
      () => redis(wire.url),
      async (run) => {
        await run.send();
        for (let time = 0; time < 5; time++) {
          await sleep(50 + Math.random() * 150);
          wire.cut();
        }
      },
    );
  });

  it.each(runs)('replies are lost (%i)', async () => {
    await using wire = await FaultProxy.to(server.port);
    await play(
      () => redis(wire.url),
      async (run) => {
        await run.send();
        for (let time = 0; time < 8; time++) {
          await sleep(50 + Math.random() * 50);
          const stopped = wire.loseReply(([name = '']) => /^evalsha$/i.test(name));
          await Promise.race([stopped.arrived, sleep(1_000)]);
        }
      },
    );
  });

  describe('a failover occurs', () => {
    let world: RedisSentinelTopology;
    beforeAll(async () => {
      world = await RedisSentinelTopology.start();
    });
    afterAll(() => world.stop());

    it.each(runs)('because the primary crashes (%i)', async () => {
      const { sentinels, name } = world;
      const failOver = async (run: SignalRun): Promise<void> => {
        await run.send();
        await sleep(200 + Math.random() * 300);
        const before = await world.primary();
        await before.kill();
        await world.successorOf(before);
        await world.heal();
      };
      await play(() => redis({ sentinels, name }), failOver, true);
    });
  });
});
