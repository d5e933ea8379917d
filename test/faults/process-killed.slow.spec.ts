/**
 * The column "Kills its process" of docs/guides/guarantees.md, except for jobs. The server cannot tell which
 * callback ended a process, so one process dies inside all of them, and the tests observe the instance that is left.
 */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { INestApplicationContext } from '@nestjs/common';
import { LeaderService, LockService, ShardService } from 'nestjs-interlock';
import { BarrierService, LatchService } from 'nestjs-interlock/latches';
import { SignalService } from 'nestjs-interlock/signals';
import { Callbacks, load, startApplication } from '../support/processes/every-callback-app.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const TIMEOUT_MS = 120_000;
const root = join(import.meta.dirname, '../..');

const ran: string[] = [];
const logged: string[] = [];
let server: RedisServer;
let survivor: INestApplicationContext;
let waiter: Promise<unknown>;
let reader: Promise<unknown>;

beforeAll(async () => {
  server = await RedisServer.start();
  const program = join(root, 'test/support/processes/self-killing-child.ts');
  const child = spawn(process.execPath, ['--import', './scripts/ts.mjs', program, server.url], {
    cwd: root,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const exit = once(child, 'exit');
  await Promise.race([once(child.stdout, 'data'), exit]);
  const log = (line: string): void => void logged.push(line);
  survivor = await startApplication(server.url, (what) => ran.push(what), { log, warn: log, error: log });
  waiter = survivor.get(Callbacks).locked();
  reader = load(survivor);
  await survivor.get(SignalService).broadcast('changed');
  expect(await exit).toEqual([null, 'SIGKILL']);
}, TIMEOUT_MS);

afterAll(async () => {
  await survivor.close();
  await server.stop();
});

it(
  'the next waiter acquires the lock of a locked body',
  async () => {
    await waiter;
    expect(ran).toContain('locked');
  },
  TIMEOUT_MS,
);

it(
  'another instance repeats the load of a single flight',
  async () => {
    await reader;
    expect(ran.filter((what) => what === 'load')).toHaveLength(1);
  },
  TIMEOUT_MS,
);

it(
  'another instance succeeds a leader that died in @OnDeposed, logs that, and runs the leader code',
  async () => {
    await survivor.get(LeaderService).waitForLeadership();
    await survivor.get(Callbacks).leading();

    expect(ran).toEqual(expect.arrayContaining(['elected', 'leading']));
    expect(logged).toContainEqual(expect.stringContaining('This instance now leads "default"'));
  },
  TIMEOUT_MS,
);

it(
  'the shards move to another instance',
  async () => {
    await until(() => survivor.get(ShardService).owned('rows').length === 2, 'the survivor owns all shards');
    await survivor.get(Callbacks).sharded([]);
    expect(ran).toContain('sharded 2');
  },
  TIMEOUT_MS,
);

it(
  'a message is redelivered, and its last attempt is logged',
  async () => {
    await until(() => ran.includes('delivery 2'), 'the message is redelivered');
    expect(logged).toContainEqual(expect.stringContaining('a last attempt follows a crash'));
  },
  TIMEOUT_MS,
);

it(
  'a signal still reaches the other instances, and is not repeated',
  async () => {
    await waiter;
    expect(ran.filter((what) => what === 'signalled')).toHaveLength(1);
  },
  TIMEOUT_MS,
);

it(
  'a latch and a barrier time out, and count the party as missing',
  async () => {
    await expect(survivor.get(LatchService).wait('import', { timeout: '100ms' })).rejects.toThrow(
      '1 of 1 are missing',
    );
    // the dead party is counted until its ttl has passed
    const passing = survivor.get(BarrierService).wait('all', { parties: 3, timeout: '3s' });
    await expect(passing).rejects.toThrow('2 of 3 were missing');
  },
  TIMEOUT_MS,
);

it(
  'callbacks that hold nothing leave the other instances healthy',
  async () => {
    expect((await survivor.get(LockService).health()).status).toBe('up');
  },
  TIMEOUT_MS,
);
