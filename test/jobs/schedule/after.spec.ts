import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { OncePerTick, Sharded, type Shard } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { turns } from '../../support/apps/guarded-app.js';
import { JobApps, jobsOf, runHistory } from '../support/job-apps.js';

let apps: JobApps;
let ran: string[];
let loads: Gate;
let failing: string[];

beforeEach(() => {
  apps = new JobApps('2026-06-01T02:59:50Z');
  ran = [];
  loads = new Gate();
  failing = [];
});
afterEach(() => apps[Symbol.asyncDispose]());

class Imports {
  @Cron('0 * * * *', { name: 'load' })
  @OncePerTick({ retry: { times: 1, backoff: '5s' } })
  async load(): Promise<void> {
    ran.push('load');
    await loads.opened;
    if (failing.includes('load')) throw new Error('no disk');
  }

  @Cron('0 * * * *', { name: 'parts' })
  @Sharded({ group: 'parts', shards: 4 })
  async parts(shards: readonly Shard[]): Promise<void> {
    ran.push(`parts ${shards.length}`);
    await loads.opened;
    if (failing.includes('parts') && shards.some(({ index }) => index === 0)) throw new Error('no disk');
  }
}

class Reports {
  @Cron('0 * * * *', { name: 'nightly' })
  @OncePerTick({ after: 'Imports.load' })
  async nightly(): Promise<void> {
    ran.push('nightly');
  }

  @Cron('0 * * * *', { name: 'whole' })
  @OncePerTick({ after: 'Imports.parts' })
  async whole(): Promise<void> {
    ran.push('whole');
  }
}

describe('a job with a dependency', () => {
  it('catches up a missed tick only after its dependency has', async () => {
    const register = async () => {
      const replica = await apps.start();
      const options = { cron: '0 * * * *', misfire: 'last' } as const;
      await jobsOf(replica).register('load', options, () => loads.opened);
      await jobsOf(replica).register('report', { ...options, after: 'load' }, () => ran.push('report'));
      return replica;
    };
    await apps.stop(await register());
    await apps.passUntil('2026-06-01T03:00:30Z');
    await register();
    await apps.pass(20_000);
    expect(ran).toEqual([]);
    loads.open();
    await apps.pass(5_000);
    expect(ran).toEqual(['report']);
  });

  it.each([1, 2])('waits for attempt %i of an earlier tick that is being caught up', async (slowAttempt) => {
    const register = async () => {
      const replica = await apps.start();
      const jobs = jobsOf(replica);
      const options = { cron: '0,10 0 3 * * *', timeZone: 'UTC', misfire: 'all' } as const;
      await jobs.register('load', { ...options, retry: { times: 1, backoff: '1s' } }, async () => {
        if (jobs.current?.tick.getUTCSeconds() !== 0) return;
        if (jobs.current.attempt < slowAttempt) throw new Error('no disk');
        ran.push('load');
        await loads.opened;
      });
      await jobs.register('report', { cron: '0 1 3 * * *', timeZone: 'UTC', after: 'load' }, () =>
        ran.push('report'),
      );
      return replica;
    };
    await apps.stop(await register());
    await apps.leapTo('2026-06-01T03:00:30Z');
    await register();
    await apps.passUntil('2026-06-01T03:01:10Z');
    const early = [...ran];
    loads.open();
    await apps.pass(5_000);
    expect([early, ran]).toEqual([['load'], ['load', 'report']]);
  });

  it('raises no alert for a tick during a pause, while its records are unreachable', async () => {
    const one = await apps.start(Imports, Reports);
    await jobsOf(one).pause('Reports.nightly');
    apps.cut(one, 'records');
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('nightly', one);
    expect(one.events.filter(({ type }) => type === 'job-failed')).toEqual([]);
  });

  it('reports each superseded tick once, although an outage queues several in one millisecond', async () => {
    const one = await apps.start();
    await jobsOf(one).register('report', { cron: '1-4 0 3 * * *', timeZone: 'UTC', after: 'load' }, () => 0);
    await apps.passUntil('2026-06-01T03:00:00Z');
    apps.cut(one);
    await apps.pass(5_000);
    apps.heal(one);
    await apps.pass(10_000);
    expect(one.events.filter(({ type }) => type === 'job-failed')).toHaveLength(3);
  });

  it('waits for the same tick without holding a lock, then runs once', async () => {
    const one = await apps.start(Imports, Reports);
    const two = await apps.start(Imports, Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    const before = two.locks.gauges;
    await apps.fire('nightly', two, one);
    await apps.fire('load', one, two);
    await apps.pass(20_000);
    expect(ran).toEqual(['load']);
    expect(two.locks.gauges).toEqual(before);
    loads.open();
    await apps.pass(5_000);
    expect(ran).toEqual(['load', 'nightly']);
    expect(await runHistory(one, 'Reports.nightly')).toEqual(['03:00:00 after 1 done']);
    await apps.pass(60_000);
    expect(ran).toHaveLength(2);
  });

  it('is skipped only after the last attempt of its dependency has failed', async () => {
    failing = ['load'];
    loads.open();
    const one = await apps.start(Imports, Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('load', one);
    await apps.fire('nightly', one);
    await apps.pass(4_000);
    expect(await runHistory(one, 'Reports.nightly')).toEqual([]);
    await apps.pass(10_000);
    expect(ran).toEqual(['load', 'load']);
    expect(await jobsOf(one).runs('Reports.nightly')).toMatchObject([
      { outcome: 'skipped', error: 'It depends on Imports.load, which did not complete.' },
    ]);
  });

  it('starts once after the last shard, even if two shards finish together', async () => {
    const one = await apps.start(Imports, Reports);
    const two = await apps.start(Imports, Reports);
    await apps.pass(60_000);
    await apps.leapTo('2026-06-01T04:00:00Z');
    await apps.pass(3_000);
    ran = [];
    await apps.fire('parts', one, two);
    await apps.fire('whole', one, two);
    await apps.pass(5_000);
    expect(ran).toEqual(['parts 2', 'parts 2']);
    loads.open();
    await apps.pass(10_000);
    expect(ran).toEqual(['parts 2', 'parts 2', 'whole']);
  });

  it('starts after a shard whose run was recorded late', async () => {
    const one = await apps.start(Imports, Reports);
    const two = await apps.start(Imports, Reports);
    await apps.pass(60_000);
    await apps.leapTo('2026-06-01T04:00:00Z');
    await apps.pass(3_000);
    loads.open();
    apps.cut(two, 'records');
    await apps.fire('parts', one, two);
    await apps.fire('whole', one);
    apps.heal(two);
    await apps.pass(10_000);
    expect(ran).toEqual(['parts 2', 'parts 2', 'whole']);
  });

  it('does not start if a shard has failed', async () => {
    failing = ['parts'];
    const one = await apps.start(Imports, Reports);
    const two = await apps.start(Imports, Reports);
    await apps.pass(60_000);
    await apps.leapTo('2026-06-01T04:00:00Z');
    await apps.pass(3_000);
    await apps.fire('parts', one, two);
    await apps.fire('whole', one, two);
    loads.open();
    await turns(10);
    await apps.pass(10_000);
    expect(ran.filter((what) => what === 'whole')).toEqual([]);
    expect(await jobsOf(one).runs('Reports.whole', { limit: 1 })).toMatchObject([{ outcome: 'skipped' }]);
  });
});

it('rejects dependency cycles at startup', async () => {
  class Circle {
    @Cron('0 * * * *', { name: 'egg' })
    @OncePerTick({ after: 'Circle.hen' })
    async egg(): Promise<void> {}

    @Cron('0 * * * *', { name: 'hen' })
    @OncePerTick({ after: 'Circle.egg' })
    async hen(): Promise<void> {}
  }
  await expect(apps.start(Circle)).rejects.toThrow(
    /^Circle\.(egg|hen) runs after Circle\.(hen|egg) runs after .* so it would never start/,
  );
});
