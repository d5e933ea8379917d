import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { RedisServer } from '../support/redis-server.js';
import { numbersOf, promisedLine, SampleRuns, sum } from './sample-run.js';
import { freePort } from '../support/ports.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

/** Each number that is printed twice, or that follows from others. */
function expectToAddUp(output: string): void {
  const rows = [0, 1, 2, 3].map((column) =>
    sum(
      numbersOf(output, /^ {2}\w1 .*× +(\d+) +(\d+) +(\d+) +(\d+)$/gm).filter((_, nth) => nth % 4 === column),
    ),
  );
  const [sold = 0, late = 0, busy = 0, declined = 0] = rows;
  expect(sold).toBe(sum(numbersOf(output, /\w\d (\d+)×/g)));
  expect(numbersOf(output, /(\d+) too late \(410\), (\d+) busy \(409\), (\d+) declined/g)).toEqual([
    late,
    busy,
    declined,
  ]);
  const unavailable = sum(numbersOf(output, /(\d+) without an answer/g));
  expect(numbersOf(output, /(\d+) requests in/g)).toEqual([sold + late + busy + declined + unavailable]);

  const [taken = 0, foundBusy] = numbersOf(output, /(\d+) locks taken, (\d+) found busy/g);
  expect(foundBusy).toBe(busy);
  // who was told 503 had no lock, or lost it
  expect(taken).toBeGreaterThanOrEqual(sold + late + declined);
  expect(taken).toBeLessThanOrEqual(sold + late + declined + unavailable);
  expect(numbersOf(output, /hand-offs +(\d+)/g)).toEqual([taken - 20]);
}

describe('The ticket shop', () => {
  it('sells each seat exactly once, with three applications in one process', async () => {
    const { code, output } = await samples.start().run;

    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('GET /health         up, up, up');
    expect(output).toMatch(promisedLine('01-ticket-shop'));
    expectToAddUp(output);
    expect(output).toMatch(/replica-3 goes on, and its write is refused: fence \d+/);
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(output.split('\n').length).toBeLessThanOrEqual(26);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells seats twice without the lock, and says so', async () => {
    const { code, output } = await samples.start('--no-lock').run;

    expect(output).toMatch(/✘ \d+ seats were sold more than once: A1,/);
    expect(output).not.toContain('✔');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells each seat exactly once, with three processes and a Redis of their own', async () => {
    const { code, output } = await samples.start('--backend', 'redis').run;

    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('GET /health         up, up, up');
    expectToAddUp(output);
    expect(output).toContain('replica-3 is killed (SIGKILL)');
    expect(output).toMatch(/replica-2 goes on, and its write is refused: fence \d+/);
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells each seat exactly once over five servers of their own, of which two are stopped', async () => {
    const { code, output } = await samples.start('--backend', 'redlock').run;

    expect(output).toContain('2 lock servers are stopped');
    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('sells each seat exactly once, with three processes and an etcd of their own', async () => {
    const { code, output } = await samples.start('--backend', 'etcd').run;

    expect(output).toContain('sold exactly once   20 of 20 seats');
    expect(output).toContain('✔ Every seat was sold exactly once.');
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('leaves nothing behind on a server of others', async () => {
    await using server = await RedisServer.start();
    const client = new Redis(server.url);
    try {
      await client.set('ticket', 'not of the sample');

      const { code } = await samples.start('--url', server.url).run;

      expect(code).toBe(0);
      expect(await client.keys('*')).toEqual(['ticket']);
      expect(await samples.leftovers()).toEqual([]);
    } finally {
      client.disconnect();
    }
  });

  it('clears the stage when it is interrupted', async () => {
    const { run, said, interrupt } = samples.start('--backend', 'redis');
    await said;
    interrupt();
    const { code, output } = await run;

    expect(output).toContain('✘ Stopped by SIGINT.');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it.each([
    [['--backend', 'mongo'], 'There is no backend "mongo" here; use memory, redis, redlock or etcd.'],
    [['--fast'], "Unknown option '--fast'."],
    [
      ['--url', 'localhost'],
      '--url localhost is no address of a Redis; give one like redis://localhost:6379.',
    ],
  ])('explains what is wrong with %j', async (flags, sentence) => {
    const { code, output } = await samples.start(...flags).run;

    expect(output).toContain(sentence);
    expect(output).toContain('npm start -- [flags]');
    expect(code).toBe(2);
  });

  it('says at once when no Redis answers', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    const { code, output } = await samples.start('--url', `redis://${address}`).run;

    expect(output).toContain(`✘ No Redis answers at redis://${address}: connect ECONNREFUSED ${address}.`);
    expect(code).toBe(1);
  });
});
