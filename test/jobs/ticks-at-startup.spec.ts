/** A tick that becomes due while Nest creates its timer. `cron` then fires it from the timer's constructor. */
import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { LeaderOnly, Locked, OncePerTick, Sharded } from 'nestjs-interlock';
import { ClusterFixture } from './support/cluster-fixture.js';
import { providerWith } from './support/provider-with.js';

const GUARDS = {
  '@Locked': () => Locked('report', { wait: 0, onBusy: 'skip' }),
  '@LeaderOnly': () => LeaderOnly(),
  '@OncePerTick': () => OncePerTick(),
  '@Sharded': () => Sharded({ group: 'reports', shards: 1 }) as MethodDecorator,
};
type Guard = keyof typeof GUARDS;

describe.each(['before', 'after'])('with ScheduleModule %s LockModule, a tick at startup', (order) => {
  const fixture = new ClusterFixture({ isSchedulerFirst: order === 'before' });

  function start(guard: Guard) {
    return fixture.start(({ name }) => [
      providerWith([Cron('0 * * * *'), GUARDS[guard]()], async () => void fixture.ran.push(name)),
    ]);
  }

  async function startDuringTick(guard: Guard) {
    await fixture.until('03:00:00.200');
    const cronWarning = jest.spyOn(console, 'warn').mockImplementation(() => undefined);
    jest.spyOn(CronTime.prototype, 'getTimeout').mockReturnValueOnce(-200);
    await start(guard);
    expect(cronWarning).toHaveBeenCalledWith(expect.stringContaining('Executing immediately'));
    await fixture.until('03:00:30');
  }

  it.each(Object.keys(GUARDS) as Guard[])('is neither repeated nor warned of under %s', async (guard) => {
    await start(guard);
    await startDuringTick(guard);
    expect([fixture.ran, fixture.logged]).toEqual([['instance-1'], []]);
  });

  it.each(['@Locked', '@OncePerTick'] as const)('runs on a single instance under %s', async (guard) => {
    await startDuringTick(guard);
    expect([fixture.ran, fixture.logged]).toEqual([['instance-1'], []]);
  });
});
