import { describe, expect, it } from '@jest/globals';
import { Inject } from '@nestjs/common';
import { Interval, SchedulerRegistry } from '@nestjs/schedule';
import { JobService, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Gate } from '../../support/gate.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const EVERY_10_S = '*/10 * * * * *';
const fixture = new JobFixture();

/** Fires a second tick on another instance during the first run. */
async function overlapping(options: Parameters<JobFixture['job']>[2]) {
  const { apps } = fixture;
  const gate = new Gate();
  const job = fixture.job('a', EVERY_10_S, { ...options, work: () => gate.opened });
  const replicas = [await apps.start(job), await apps.start(job)] as const;
  for (const replica of replicas) {
    await apps.pass(10_000);
    await apps.tick('a', replica);
  }
  return { gate, replicas, during: fixture.ran.length };
}

describe('a tick during a run on another instance', () => {
  it.each([
    [{}, 2, 'done'],
    [{ overlap: 'queue' }, 1, 'done'],
    [{ overlap: 'skip' }, 1, 'skipped'],
    [{ timer: { waitForCompletion: true } }, 1, 'skipped'],
    [{ timer: { waitForCompletion: true }, overlap: 'allow' }, 2, 'done'],
  ] as const)('with %j has %i runs at once, and is %s', async (options, expected, outcome) => {
    const { gate, replicas, during } = await overlapping(options);
    gate.open();
    await fixture.apps.pass(5_000);
    expect([during, await runHistory(replicas[0], 'a'), fixture.alerts]).toEqual([
      expected,
      ['03:00:00 cron 1 done', `03:00:10 cron 1 ${outcome}`],
      [],
    ]);
  });

  it('is handed to another instance if its own shuts down while it waits', async () => {
    const { gate, replicas } = await overlapping({ overlap: 'queue' });
    await fixture.apps.stop(replicas[1]);
    gate.open();
    await fixture.apps.pass(5_000);
    expect([fixture.ran, fixture.alerts]).toEqual([['a 03:00:00', 'a 03:00:10'], []]);
  });
});

it("catch-up runs wait for each other under overlap: 'skip'", async () => {
  const { apps } = fixture;
  let inside = 0;
  const counts: number[] = [];
  const start = async () => {
    const replica = await apps.start();
    await jobsOf(replica).register(
      'a',
      { cron: '0-2 3 * * *', timeZone: 'UTC', overlap: 'skip', misfire: 'all' },
      async () => {
        counts.push(++inside);
        await sleep(replica.clock, 2_000);
        inside--;
      },
    );
    return replica;
  };
  await apps.stop(await start());
  await apps.leapTo('2026-06-01T03:05:00Z');
  await start();
  await apps.pass(20_000);
  expect(counts).toEqual([1, 1, 1]);
});

it('an invalid overlap is rejected', () => {
  expect(() => fixture.job('a', EVERY_10_S, { overlap: 'wait' as 'skip' })).toThrow(
    `overlap of Jobs.run is "wait"; expected 'allow', 'skip' or 'queue'.`,
  );
});

describe('@OncePerTick on an interval', () => {
  function intervalOf(everyMs: number) {
    class Jobs {
      constructor(@Inject(JobService) private readonly jobs: JobService) {}

      @Interval('a', everyMs)
      @OncePerTick({ job: 'a' })
      async run(): Promise<void> {
        fixture.handler(this.jobs.current);
      }

      @OnJobFailed()
      alert(record: JobRecord): void {
        fixture.alerts.push(record);
      }
    }
    return Jobs;
  }

  it('runs no tick from the time of an override after its reset', async () => {
    const { apps } = fixture;
    const Jobs = intervalOf(3_600_000);
    const one = await apps.start(Jobs);
    await jobsOf(one).reschedule('a', { cron: '0 12 * * *', timeZone: 'UTC' });
    await fixture.until('03:00:02');
    await jobsOf(one).reschedule('a', null);
    await apps.pass(5_000);
    // as the scheduler's interval does
    await one.app.get(Jobs).run();
    expect(fixture.ran).toEqual([]);
  });

  it('runs once per period, whenever the instances started, and reports a missed one', async () => {
    const { apps } = fixture;
    const one = await apps.start(intervalOf(3_600_000));
    await apps.pass(3_000);
    const two = await apps.start(intervalOf(3_600_000));
    await fixture.until('03:00:30');
    await apps.stop(one, two);
    await apps.leapTo('2026-06-01T04:59:50Z');
    await apps.start(intervalOf(3_600_000));
    await fixture.until('05:00:30');
    expect(fixture.ran).toEqual(['a 03:00:00', 'a 05:00:00']);
    expect(fixture.alerts).toMatchObject([{ id: 'a@2026-06-01T04:00:00Z', outcome: 'missed' }]);
  });

  it('runs a short one without records, until it is deleted', async () => {
    const { apps } = fixture;
    const replicas = [await apps.start(intervalOf(2_000)), await apps.start(intervalOf(2_000))];
    await apps.pass(40_000);
    for (const { app } of replicas) app.get(SchedulerRegistry).deleteInterval('a');
    await apps.pass(40_000);
    expect([fixture.ran.length, await jobsOf(replicas[0]!).runs('a'), fixture.alerts]).toEqual([20, [], []]);
  });
});
