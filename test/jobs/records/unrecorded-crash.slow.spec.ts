import { beforeEach, describe, expect, it } from '@jest/globals';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { JobFixture } from '../support/job-fixture.js';

const DAILY = '0 3 * * *';
const keep = '2m';
const fixture = new JobFixture();

/** Leaves a claim of the current tick without a record, and without an entry in `fixture.ran`. */
async function crashAtTick(pattern: string): Promise<void> {
  const { apps } = fixture;
  const work = (): Promise<void> => sleep(replica.clock, 200_000);
  const replica: LeaderApp = await apps.start(fixture.job('a', pattern, { keep, work }));
  apps.cut(replica, 'records');
  await apps.fire('a', replica);
  apps.cut(replica);
  fixture.ran.pop();
}

describe.each(['logs', 'documents'])('a crash between the claim and the record, with %s', (store) => {
  beforeEach(() => {
    if (store === 'documents') fixture.apps.useDocuments();
  });

  it('is reported although the heartbeats of the instance were deleted', async () => {
    await fixture.apps.start(fixture.job('a', DAILY, { keep }));
    await fixture.until('03:00:00');
    await crashAtTick(DAILY);
    await fixture.until('03:01:10');
    await fixture.apps.start(fixture.job('a', DAILY, { keep }));
    await fixture.until('03:03:30');
    expect(fixture.alerts).toContainEqual(expect.objectContaining({ outcome: 'missed' }));
  });

  it('is reported without repeating the later ticks of a frequent job', async () => {
    const { apps, ran, alerts } = fixture;
    const pattern = '*/2 * * * * *';
    const survivor = await apps.start(fixture.job('a', pattern, { keep, misfire: 'all' }));
    for (const ticks of [24, 75]) {
      await apps.pass(2_000);
      await crashAtTick(pattern);
      for (let count = 0; count < ticks; count++) {
        await apps.pass(2_000);
        await apps.fire('a', survivor);
      }
    }
    expect(ran).toHaveLength(99);
    expect(alerts.filter(({ outcome }) => outcome === 'missed')).toMatchObject([
      { id: 'a@2026-06-01T02:59:52Z', error: expect.stringContaining('No instance ran it.') },
      { id: 'a@2026-06-01T03:00:42Z', error: expect.stringContaining('No instance ran it.') },
    ]);
  });

  it('causes no catch-up of runs that left the history before the audit', async () => {
    const { apps, ran, alerts } = fixture;
    const pattern = '*/2 * * * * *';
    const survivor = await apps.start(fixture.job('a', pattern, { keep, misfire: 'all' }));
    survivor.backend.plan = ({ method }) => (method === 'inspect' ? 'before' : undefined);
    for (let count = 0; count < 100; count++) {
      await apps.pass(2_000);
      await (count % 75 === 0 ? crashAtTick(pattern) : apps.fire('a', survivor));
    }
    apps.heal(survivor);
    await apps.pass(22_000);
    expect(ran).toEqual([...new Set(ran)]);
    expect(alerts).toContainEqual(expect.objectContaining({ outcome: 'missed' }));
  });
});
