/** Ticks around the moment at which the lock server loses the job records. */
import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { LeaderOnly, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import type { SimulatedDocuments } from '../support/simulated-documents.js';

const DAILY = '0 0 3 * * *';

const fixture = new JobFixture();
let documents: SimulatedDocuments;
beforeEach(() => {
  documents = fixture.apps.useDocuments();
});

function leaderJob(pattern: string) {
  class Tasks {
    @Cron(pattern, { name: 'invoices', timeZone: 'UTC' })
    @LeaderOnly()
    async invoices(): Promise<void> {
      fixture.ran.push('invoices');
    }

    @OnJobFailed()
    alert(record: JobRecord): void {
      fixture.alerts.push(record);
    }
  }
  return Tasks;
}

/** Keeps the server away from 02:59:56 until `time`, and brings it back empty. */
async function restartEmpty(time: string, ...replicas: readonly LeaderApp[]): Promise<void> {
  await fixture.until('02:59:56');
  for (const replica of replicas) fixture.apps.cut(replica, 'records');
  documents.stored.clear();
  await fixture.until(time);
  for (const replica of replicas) fixture.apps.heal(replica);
}

describe('a tick that is due while the server restarts empty', () => {
  it.each([
    ['@LeaderOnly', () => leaderJob(DAILY)],
    ['@OncePerTick', () => fixture.job('invoices', DAILY, { misfire: 'all' })],
  ])('is reported once, and not caught up, under %s', async (_, jobOf) => {
    const replicas = [await fixture.apps.start(jobOf()), await fixture.apps.start(jobOf())];
    await restartEmpty('03:00:02', ...replicas);
    await fixture.until('03:01:00');
    expect(fixture.ran).toEqual([]);
    expect(fixture.alerts).toMatchObject([
      { tick: new Date('2026-06-01T03:00:00Z'), outcome: 'missed', reason: 'data-lost' },
    ]);
  });

  it('does not fail a job that depends on it, because it may have run', async () => {
    const dependent = fixture.job('summary', '0 1 3 * * *', { after: 'invoices' });
    const replica = await fixture.apps.start(fixture.job('invoices', DAILY), dependent);
    await restartEmpty('03:00:02', replica);
    await fixture.until('03:01:00');
    await fixture.apps.tick('summary', replica);
    await fixture.until('03:01:20');
    expect(fixture.alerts).toContainEqual(expect.objectContaining({ reason: 'data-lost' }));
    expect(fixture.ran).toEqual(['summary 03:01:00']);
  });

  it('shares one report with the other ticks of the outage', async () => {
    await restartEmpty('03:00:22', await fixture.apps.start(leaderJob('0,10,20 0 3 * * *')));
    await fixture.until('03:01:00');
    expect(fixture.alerts).toMatchObject([
      {
        tick: new Date('2026-06-01T03:00:20Z'),
        error: expect.stringContaining('3 ticks, starting at 2026-06-01T03:00:00Z'),
      },
    ]);
  });

  it('is not reported if it starts late', async () => {
    const replica = await fixture.apps.start(fixture.job('invoices', DAILY));
    await restartEmpty('03:00:02', replica);
    await fixture.until('03:00:08');
    await fixture.apps.tick('invoices', replica);
    await fixture.until('03:01:00');
    expect([fixture.ran, fixture.alerts]).toEqual([['invoices 03:00:00'], []]);
  });

  it.each([
    ['the job was paused', (replica: LeaderApp) => jobsOf(replica).pause('Tasks.invoices')],
    [
      'its timer was stopped',
      ({ app }: LeaderApp) => app.get(SchedulerRegistry).getCronJob('invoices').stop(),
    ],
  ])('is not reported if %s', async (_, suspend) => {
    const replica = await fixture.apps.start(leaderJob(DAILY));
    await suspend(replica);
    await restartEmpty('03:00:02', replica);
    // A suspended job writes nothing, so another instance begins its new log.
    await fixture.apps.start(leaderJob(DAILY));
    await fixture.until('03:01:00');
    expect(fixture.alerts).toEqual([]);
  });
});

it('reports no tick that this instance ran just before the loss', async () => {
  const replica = await fixture.apps.start(leaderJob(DAILY));
  await fixture.until('03:00:00');
  await fixture.apps.tick('invoices', replica);
  documents.stored.clear();
  await fixture.apps.start(leaderJob(DAILY));
  await fixture.until('03:01:00');
  expect([fixture.ran, fixture.alerts]).toEqual([['invoices'], []]);
});
