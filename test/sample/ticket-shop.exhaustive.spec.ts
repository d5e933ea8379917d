import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { RedisServer } from '../support/servers/redis-server.js';
import { numbersOf, documentedLine, SampleRuns, sum } from './sample-run.js';
import { freePort } from '../support/network/ports.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

/** Checks that the printed totals are consistent with each other. */
function expectToAddUp(output: string): void {
  const rows = [0, 1, 2, 3].map((column) =>
    sum(
      numbersOf(output, /^ {2}\w1 .*× +(\d+) +(\d+) +(\d+) +(\d+)$/gm).filter((_, nth) => nth % 4 === column),
    ),
  );
  const [sold = 0, soldOut = 0, busy = 0, declined = 0] = rows;
  expect(sold).toBe(sum(numbersOf(output, /\w\d (\d+)×/g)));
  expect(numbersOf(output, /(\d+) sold out \(410\), (\d+) busy \(409\), (\d+) declined/g)).toEqual([
    soldOut,
    busy,
    declined,
  ]);
  const unavailable = sum(numbersOf(output, /(\d+) lock server timeouts/g));
  expect(numbersOf(output, /(\d+) requests in/g)).toEqual([sold + soldOut + busy + declined + unavailable]);

  const [acquired = 0, foundBusy] = numbersOf(output, /(\d+) locks acquired, (\d+) found busy/g);
  expect(foundBusy).toBe(busy);
  // A request that got a 503 either never acquired the lock or lost it.
  expect(acquired).toBeGreaterThanOrEqual(sold + soldOut + declined);
  expect(acquired).toBeLessThanOrEqual(sold + soldOut + declined + unavailable);
  expect(numbersOf(output, /handoffs +(\d+)/g)).toEqual([acquired - 20]);
}

describe('The ticket shop', () => {
  it('sells each seat exactly once, with three applications in one process', async () => {
    const { code, output } = await samples.start().run;

    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('GET /health         up, up, up');
    expect(output).toMatch(documentedLine('01-ticket-shop'));
    expectToAddUp(output);
    expect(output).toMatch(/replica-3 resumes, and its write is rejected: stale token \d+/);
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(output.split('\n').length).toBeLessThanOrEqual(26);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells seats twice without the lock, and reports it', async () => {
    const { code, output } = await samples.start('--no-lock').run;

    expect(output).toMatch(/✘ \d+ seats were sold more than once: A1,/);
    expect(output).not.toContain('✔');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells each seat exactly once, with three processes and a temporary Redis server', async () => {
    const { code, output } = await samples.start('--backend', 'redis').run;

    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('GET /health         up, up, up');
    expectToAddUp(output);
    expect(output).toContain('replica-3 is killed (SIGKILL)');
    expect(output).not.toContain('Windows');
    expect(output).toMatch(/replica-2 resumes, and its write is rejected: stale token \d+/);
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('suspends no replica on Windows, and says so', async () => {
    const { code, output } = await samples.startAsOnWindows('--backend', 'redis').run;

    expect(output).toContain('Windows has no SIGSTOP');
    expect(output).toContain('replica-3 is killed (SIGKILL)');
    expect(output).not.toContain('replica-2 is suspended');
    expect(code).toBe(0);
  });

  it('sells each seat exactly once on Redlock while two of five servers stop', async () => {
    const { code, output } = await samples.start('--backend', 'redlock').run;

    expect(output).toContain('2 lock servers stopped');
    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it.each(['etcd', 'mongodb'])(
    'sells each seat exactly once, with three processes and a temporary %s server',
    async (backend) => {
      const { code, output } = await samples.start('--backend', backend).run;

      expect(output).toContain('sold exactly once   20 of 20 seats');
      expect(output).toContain('✔ Every seat was sold exactly once.');
      expect(code).toBe(0);
      expect(await samples.leftovers()).toEqual([]);
    },
  );

  it('removes only its own keys from an existing server', async () => {
    await using server = await RedisServer.start();
    const client = new Redis(server.url);
    try {
      await client.set('ticket', 'unrelated');

      const { code } = await samples.start('--url', server.url).run;

      expect(code).toBe(0);
      expect(await client.keys('*')).toEqual(['ticket']);
      expect(await samples.leftovers()).toEqual([]);
    } finally {
      client.disconnect();
    }
  });

  it('cleans up when interrupted', async () => {
    const { run, firstOutput, interrupt } = samples.start('--backend', 'redis');
    await firstOutput;
    interrupt();
    const { code, output } = await run;

    expect(output).toContain('✘ Stopped by SIGINT.');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it.each([
    [['--backend', 'mongo'], 'Unsupported backend "mongo"; use memory, redis, redlock, etcd or mongodb.'],
    [['--fast'], "Unknown option '--fast'."],
    [['--url', 'localhost'], '--url localhost is not a Redis URL; use the form redis://localhost:6379.'],
  ])('prints a usage error for %j', async (flags, message) => {
    const { code, output } = await samples.start(...flags).run;

    expect(output).toContain(message);
    expect(output).toContain('npm start -- [flags]');
    expect(code).toBe(2);
  });

  it('reports an unreachable Redis server', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    const { code, output } = await samples.start('--url', `redis://${address}`).run;

    expect(output).toContain(
      `✘ Cannot connect to Redis at redis://${address}: connect ECONNREFUSED ${address}.`,
    );
    expect(code).toBe(1);
  });
});
