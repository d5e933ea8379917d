import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { JobApps, jobsOf } from '../support/job-apps.js';

let apps: JobApps;
let gate: Gate;

beforeEach(() => {
  apps = new JobApps('2026-06-01T02:59:50Z');
  gate = new Gate();
});
afterEach(() => apps[Symbol.asyncDispose]());

class Jobs {
  @Cron('* * * * *', { name: 'turns' })
  @OncePerTick({ place: 'in-turn' })
  async turns(): Promise<void> {}

  @Cron('* * * * *', { name: 'light' })
  @OncePerTick({ place: 'least-busy' })
  async light(): Promise<void> {}

  @Cron('0 * * * *', { name: 'long' })
  @OncePerTick()
  async long(): Promise<void> {
    await gate.opened;
  }
}

describe('tick placement', () => {
  it('rotates through the instances with in-turn', async () => {
    const all = [await apps.start(Jobs), await apps.start(Jobs), await apps.start(Jobs)];
    for (let minute = 0; minute < 6; minute++) {
      await apps.passUntil(`2026-06-01T03:0${minute}:00Z`);
      await apps.fire('turns', ...all);
      await apps.pass(5_000);
    }
    const runs = await jobsOf(all[0]!).runs('Jobs.turns');
    const names = runs.map(({ replica }) => replica.slice(0, 9)).reverse();
    expect(new Set(names.slice(0, 3)).size).toBe(3);
    expect(names.slice(3)).toEqual(names.slice(0, 3));
  });

  it('prefers the least busy replica, and falls back to a busy one', async () => {
    const [one, two] = [await apps.start(Jobs), await apps.start(Jobs)];
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('long', one);
    await apps.fire('light', one, two);
    await apps.pass(5_000);
    expect((await jobsOf(one).runs('Jobs.light'))[0]?.replica).toMatch(/^replica-2~/);
    await apps.stop(two);
    await apps.passUntil('2026-06-01T03:01:00Z');
    await apps.fire('light', one);
    await apps.pass(5_000);
    expect((await jobsOf(one).runs('Jobs.light'))[0]?.replica).toMatch(/^replica-1~/);
    gate.open();
  });
});
