import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { BarrierService } from 'nestjs-interlock/latches';
import { redis } from 'nestjs-interlock/redis';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import type { CompiledLibrary } from '../support/processes/compiled-library.js';
import { faultRuns } from '../support/fault-runs.js';
import { LatchProcesses } from './support/latch-processes.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { LatchRun } from './latch-run.js';

const runs = faultRuns('LATCH_FAULT_RUNS');

describe('latches, barriers and counters while', () => {
  let library: CompiledLibrary;
  let server: RedisServer;
  beforeAll(async () => {
    Logger.overrideLogger(false);
    library = await LatchProcesses.compile();
    server = await RedisServer.start('--appendonly', 'yes', '--appendfsync', 'always');
  });
  afterAll(async () => {
    await server.stop();
    await library[Symbol.asyncDispose]();
  });

  const play = async (
    create: () => LockBackend,
    trouble: () => Promise<void>,
    mayForget = false,
  ): Promise<void> => {
    const run = new LatchRun(create);
    try {
      await run.begin();
      await trouble();
      expect(await run.judge(mayForget)).toEqual([]);
      checkTiming(() => expect(run.delays).toEqual([]));
    } finally {
      await run.close();
    }
  };

  it.each(
    runs.flatMap((run) => [
      { fate: 'killed', run },
      { fate: 'frozen past its time', run },
    ]),
  )('a waiter is $fate ($run)', async ({ fate, run }) => {
    const prefix = `gone-${run}-${fate.length}`;
    await using processes = new LatchProcesses(library, ['redis', server.url, prefix]);
    const locks = new LockService(redis(server.url), { prefix });
    const barriers = new BarrierService(locks);
    const gone = processes.start('meet', '3');
    await gone.line();
    let passed = 0;
    const come = async (): Promise<void> => {
      await barriers.wait('phase', { parties: 3, timeout: '30s' });
      passed++;
    };
    const all = [come()];
    if (fate === 'killed') await gone.kill();
    else gone.freeze();
    // its lease lasts one second
    await sleep(1_300);
    all.push(come());
    await sleep(300);
    expect(passed).toBe(0);
    all.push(come());
    await Promise.all(all);
    if (fate !== 'killed') {
      gone.thaw();
      // it reports that the round ended without it
      await expect(gone.end()).rejects.toThrow('It ended with 1');
    }
    await locks.stop();
  });

  it.each(runs)('the server is killed and restarts with its data (%i)', async () => {
    await play(
      () => redis(server.url),
      async () => {
        await sleep(200 + Math.random() * 400);
        await server.restart();
      },
    );
  });

  it.each(runs)('all connections are dropped repeatedly (%i)', async () => {
    await using wire = await FaultProxy.to(server.port);
    await play(
      () => redis(wire.url),
      async () => {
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
      async () => {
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
      const failOver = async (): Promise<void> => {
        await sleep(200 + Math.random() * 400);
        const before = await world.primary();
        await before.kill();
        await world.successorOf(before);
        await world.heal();
      };
      await play(() => redis({ sentinels, name }), failOver, true);
    });
  });
});
