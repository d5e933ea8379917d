import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick } from 'nestjs-interlock';
import { MemoryJobLogStore } from '../../../lib/jobs/records/stores/memory/memory-job-log-store.js';
import { Gate } from '../../support/gate.js';
import { turns } from '../../support/apps/guarded-app.js';
import { JobApps } from '../support/job-apps.js';

let apps: JobApps;

beforeEach(() => {
  apps = new JobApps('2026-06-01T11:59:00Z');
});
afterEach(async () => {
  jest.restoreAllMocks();
  await apps[Symbol.asyncDispose]();
});

/** Advances to the tick of a job with that guard, and returns a function that fires it. */
async function jobWith(guard: () => MethodDecorator) {
  class Reports {
    @Cron('0 * * * *')
    @guard()
    async hourly(): Promise<string> {
      return 'ran';
    }
  }
  const replica = await apps.start(Reports);
  await apps.passUntil('2026-06-01T12:00:00Z');
  replica.backend.reset();
  return { replica, run: () => replica.app.get(Reports).hourly() };
}

describe.each([
  ['@OncePerTick', () => OncePerTick(), 1, 2],
  ['@OncePerTick with onCrash', () => OncePerTick({ onCrash: 'retry' }), 2, 2],
  ['@Locked', () => Locked('hourly'), 2, 2],
  ['@LeaderOnly', () => LeaderOnly(), 0, 0],
])('the record of a run under %s', (_name, guard, lockCalls, lockCallsWithout) => {
  it.each([
    [`takes two calls in addition to the ${lockCalls} of its lock`, true, [lockCalls, 2]],
    [
      `takes none in addition to the ${lockCallsWithout} of its lock with records: false`,
      false,
      [lockCallsWithout, 0],
    ],
  ])('%s', async (_what, records, expected) => {
    apps.records = records;
    const { replica, run } = await jobWith(guard);
    const exchange = jest.spyOn(MemoryJobLogStore.prototype, 'exchange');
    expect(await run()).toBe('ran');
    await turns(10);
    expect([replica.backend.calls.length, exchange.mock.calls.length]).toEqual(expected);
  });

  it('delays the run only for the first write', async () => {
    const { run } = await jobWith(guard);
    const gate = new Gate();
    const { exchange } = MemoryJobLogStore.prototype;
    let calls = 0;
    jest.spyOn(MemoryJobLogStore.prototype, 'exchange').mockImplementation(async function (
      this: unknown,
      ...args
    ) {
      if (++calls > 1) await gate.opened;
      return exchange.apply(this, args);
    });
    const result = await Promise.race([run(), turns(20)]);
    gate.open();
    expect([result, calls]).toEqual(['ran', 2]);
  });
});
