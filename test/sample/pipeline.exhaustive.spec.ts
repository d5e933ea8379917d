import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { RedisServer } from '../support/servers/redis-server.js';
import { numbersOf, documentedLine, SampleRuns } from './sample-run.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

function expectNothingLost(output: string): void {
  expect(output).toMatch(documentedLine('04-pipeline'));
  expect(output).toMatch(/worker-\d is killed \(SIGKILL\)/);
  expect(output).toContain('60 of 60 were done when the latch opened');
  const [deliveries = 0] = numbersOf(output, /deliveries +(\d+)/g);
  const [redelivered = 0, duplicates = 0] = numbersOf(output, /redelivered +(\d+), .* ignored: (\d+)/g);
  expect(duplicates).toBeGreaterThanOrEqual(1);
  expect(redelivered).toBeGreaterThanOrEqual(duplicates);
  expect(deliveries).toBeGreaterThanOrEqual(60 + redelivered);
  expect(output).toContain('✔ No photo was lost, and redelivered photos counted once.');
}

describe('The pipeline', () => {
  it('loses no photo when a worker is killed, with a temporary Redis server', async () => {
    const { code, output } = await samples.start('04').run;

    expectNothingLost(output);
    expect(code).toBe(0);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('removes only its own keys from an existing server', async () => {
    await using server = await RedisServer.start();
    const client = new Redis(server.url);
    try {
      await client.set('photos', 'unrelated');

      const { code, output } = await samples.start('04', '--url', server.url).run;

      expectNothingLost(output);
      expect(code).toBe(0);
      expect(await client.keys('*')).toEqual(['photos']);
    } finally {
      client.disconnect();
    }
  });

  it('cleans up when interrupted', async () => {
    const { run, firstOutput, interrupt } = samples.start('04');
    await firstOutput;
    interrupt();
    const { code, output } = await run;

    expect(output).toContain('✘ Stopped by SIGINT.');
    expect(code).toBe(1);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('prints a usage error for an invalid flag', async () => {
    const { code, output } = await samples.start('04', '--url', 'localhost').run;

    expect(output).toContain('--url localhost is not a Redis URL; use the form redis://localhost:6379.');
    expect(output).toContain('npm start -- 04 [flags]');
    expect(code).toBe(2);
  });
});
