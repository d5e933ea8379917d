import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { numbersOf, documentedLine, SampleRuns, sum } from './sample-run.js';

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

/** Totals a job's runs by tick and by replica. */
function runsOf(job: string, output: string): { ticks: number; byTick: number; byReplica: number } {
  const line = output.split('\n').find((one) => one.includes(job)) ?? '';
  const [once = 0, ticks = 0] = numbersOf(line, /(\d+) of (\d+) ticks ran once/g);
  const more = [...line.matchAll(/, (\d+) ran (\d+) times/g)].map(
    ([, of, times]) => Number(of) * Number(times),
  );
  return { ticks, byTick: once + sum(more), byReplica: sum(numbersOf(line, /replica-\d (\d+)/g)) };
}

describe('The nightly report', () => {
  it.each([
    ['four applications in one process', [], 'is partitioned from the lock server'],
    ['four processes and a temporary Redis server', ['--backend', 'redis'], 'is killed (SIGKILL)'],
    ['four processes and a temporary ZooKeeper server', ['--backend', 'zookeeper'], 'is killed (SIGKILL)'],
    ['four processes and a temporary MongoDB server', ['--backend', 'mongodb'], 'is killed (SIGKILL)'],
  ])('runs once per tick, with %s', async (_where, flags, fault) => {
    const { code, output } = await samples.start('02-nightly-report', ...flags).run;

    expect(output).toMatch(documentedLine('02-nightly-report'));
    expect(output).toMatch(/leader replica-\d resigns: replica-\d takes over after \d+ ms/);
    expect(output).toContain(`${fault}: replica-`);
    expect(output).toContain('each with a higher term');
    expect(output).toContain('✔ Every tick ran exactly once.');
    expect(code).toBe(0);

    const { ticks, byTick } = runsOf('@OncePerTick', output);
    expect(byTick).toBe(ticks);
    for (const job of ['@OncePerTick', '@Locked', '@LeaderOnly']) {
      const runs = runsOf(job, output);
      expect(runs.ticks).toBe(ticks);
      expect(runs.byReplica).toBe(runs.byTick);
    }
    const [, shards = ''] = /8 of 8 shards, \d+ moves; at the end (.*)/.exec(output) ?? [];
    expect(sum(numbersOf(shards, /replica-\d (\d+)/g))).toBe(8);
    expect(await samples.leftovers()).toEqual([]);
  });

  it('prints a usage error for an invalid flag', async () => {
    const { code, output } = await samples.start('02', '--backend', 'etcd').run;

    expect(output).toContain('Unsupported backend "etcd"; use memory, redis, zookeeper or mongodb.');
    expect(output).toContain('npm start -- 02 [flags]');
    expect(code).toBe(2);
  });
});
