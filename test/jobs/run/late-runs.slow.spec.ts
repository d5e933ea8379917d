import { once } from 'node:events';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { JobHandler, LeaderOnly, LeaderService, OncePerTick, type JobContext } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, timeOf } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const CRON = '*/5 * * * * *';
const KINDS = {
  '@LeaderOnly': () => [Cron(CRON), LeaderOnly()],
  '@OncePerTick': () => [Cron(CRON), OncePerTick({ atMost: '1m' })],
  '@JobHandler': () => [JobHandler('work', { concurrency: 10 })],
};
type Kind = keyof typeof KINDS;

const fixture = new ClusterFixture({ failoverTime: '15s' });
let runs: { readonly tickMs: number; readonly fromMs: number; toMs: number }[];
beforeEach(() => {
  runs = [];
});

async function startTwo(kind: Kind, runMs: number): Promise<[Instance, Instance]> {
  const start = (): Promise<Instance> =>
    fixture.start((one) => [
      providerWith(KINDS[kind](), async () => {
        const run = { tickMs: Number(one.jobs.current?.tick), fromMs: Date.now(), toMs: Infinity };
        runs.push(run);
        await sleep(one, runMs);
        run.toMs = Date.now();
      }),
    ]);
  const instances: [Instance, Instance] = [await start(), await start()];
  if (kind === '@JobHandler') await instances[0].jobs.schedule('job', { handler: 'work', cron: CRON });
  return instances;
}

/** Delays three ticks. */
async function outage(instances: readonly Instance[]): Promise<void> {
  await fixture.until('03:00:09.500');
  for (const instance of instances) instance.cut('before');
  await fixture.until('03:00:21');
  for (const instance of instances) instance.heal();
}

describe.each(Object.keys(KINDS) as Kind[])('after an outage, a job with %s', (kind) => {
  it('runs every tick in order, and never beside the one before', async () => {
    const instances = await startTwo(kind, 3_000);
    await outage(instances);
    // the instances take turns at winning a tick
    for (let nth = 0; Date.now() < at('03:01:28'); nth++) {
      for (const [index, { network }] of instances.entries())
        network.conditions = () => (index === nth % 2 ? 20 : 1);
      await fixture.pass(5_000);
    }
    expect(runs.map(({ tickMs }) => tickMs)).toEqual(runs.map((_, nth) => at('02:59:55') + nth * 5_000));
    expect(runs.filter(({ fromMs }, nth) => fromMs < (runs[nth - 1]?.toMs ?? 0))).toEqual([]);
    expect([timeOf(new Date(runs.at(-1)!.fromMs)), fixture.reported]).toEqual(['03:01:30', []]);
  });

  it('returns to its schedule if its runs outlast their period', async () => {
    await outage(await startTwo(kind, 7_000));
    await fixture.until('03:03:01');
    expect([runs.length, runs.at(-1)?.fromMs, fixture.reported]).toEqual([38, at('03:03:00'), []]);
  });
});

it('a tick that waits for a late run is reported if its leader resigns meanwhile', async () => {
  const instances = await startTwo('@LeaderOnly', 3_000);
  await outage(instances);
  await fixture.until('03:00:23.500');
  await fixture.cluster.finish(instances[0].app.get(LeaderService).resign());
  await fixture.until('03:01:00');
  expect(runs.map(({ tickMs }) => tickMs)).not.toContain(at('03:00:15'));
  expect(fixture.alerts.map(({ tick, outcome }) => `${timeOf(tick)} ${outcome}`)).toEqual([
    '03:00:15 failed',
    '03:00:20 failed',
  ]);
});

describe('a stored run on an instance that is cut off', () => {
  async function cutOff(options: object, until: string): Promise<void> {
    const start = (): Promise<Instance> =>
      fixture.start((one) => [
        providerWith([JobHandler('work')], async ({ attempt, signal }: JobContext) => {
          fixture.ran.push(`${attempt} starts`);
          if (attempt === 1) await Promise.race([once(signal, 'abort'), sleep(one, 70_000)]);
          fixture.ran.push(`${attempt} ${signal.aborted ? 'stops' : 'ends'}`);
          signal.throwIfAborted();
        }),
      ]);
    const first = await start();
    await first.jobs.schedule('job', { handler: 'work', at: at('03:00:00'), ...options });
    await fixture.until('03:00:01');
    await start();
    first.cut('hang');
    await fixture.until(until);
    first.heal();
    await fixture.until('03:02:00');
  }

  it('is aborted before its retry starts elsewhere', async () => {
    await cutOff({ onCrash: 'retry' }, '03:01:00');
    expect([fixture.ran, fixture.reported]).toEqual([['1 starts', '1 stops', '2 starts', '2 ends'], []]);
  });

  it('outlasts a failover', async () => {
    await cutOff({ onCrash: 'retry' }, '03:00:22');
    expect([fixture.ran, fixture.reported]).toEqual([['1 starts', '1 ends'], []]);
  });

  it('goes on if nothing could take its place', async () => {
    await cutOff({}, '03:01:30');
    expect(fixture.ran).toEqual(['1 starts', '1 ends']);
  });
});
