import { beforeEach, describe, expect, it } from '@jest/globals';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const DAY_MS = 86_400_000;
const YEARLY = '0 0 1 5 *';
/** Long enough for an instance to know which others are live. */
const SETTLE_MS = 20_000;
const fixture = new JobFixture();

describe.each(['logs', 'documents'])('the records of a job, with %s', (store) => {
  let survivor: LeaderApp;

  beforeEach(async () => {
    if (store === 'documents') fixture.apps.useDocuments();
    survivor = await fixture.apps.start(fixture.job('kept', YEARLY));
  });

  async function passDays(days: number): Promise<void> {
    const { apps } = fixture;
    await apps.leapTo(new Date(apps.wall.nowMs + days * DAY_MS).toISOString());
    await apps.pass(SETTLE_MS);
  }

  /** Starts an instance whose job has a run with a log, a pause and an override. */
  async function startOld(): Promise<LeaderApp> {
    const old = await fixture.apps.start(
      fixture.job('old', YEARLY, { work: (jobs) => jobs.current?.log('line') }),
    );
    await jobsOf(old).trigger('old');
    await jobsOf(old).reschedule('old', { cron: '0 0 2 5 *' });
    await jobsOf(old).pause('old');
    await fixture.apps.pass(SETTLE_MS);
    return old;
  }

  /** Reads the server through a new client, which has nothing cached. */
  async function stored(job: string): Promise<object> {
    const logs = new JobLogClient(runtimeOf(survivor.locks).context.server);
    const outputs = (await logs.readOutput(job)).size;
    await logs.readJobs([job]);
    const { override, removedMs } = logs.control(job);
    return {
      outputs,
      hasControl: override !== undefined || removedMs > 0,
      hasLog: logs.statesByLog.has(job),
    };
  }

  const EVERYTHING = { outputs: 1, hasControl: true, hasLog: true };
  const NOTHING = { outputs: 0, hasControl: false, hasLog: false };

  it('are deleted 90 days after its last instance has gone', async () => {
    await fixture.apps.stop(await startOld());
    const viewer = await fixture.apps.start();
    await fixture.apps.pass(SETTLE_MS);
    await passDays(89);
    expect(await stored('old')).toEqual(EVERYTHING);
    expect(await jobsOf(viewer).list()).toMatchObject([{ job: 'kept' }, { job: 'old' }]);
    await passDays(1);
    expect(await stored('old')).toEqual(NOTHING);
    for (const one of [survivor, viewer]) expect(await jobsOf(one).list()).toMatchObject([{ job: 'kept' }]);
  });

  it('survive a downtime after months without a run', async () => {
    const old = await startOld();
    await passDays(100);
    await fixture.apps.stop(old);
    await passDays(2);
    expect(await stored('old')).toEqual(EVERYTHING);
  });

  it('get the full time again after an instance had the job for a moment', async () => {
    await fixture.apps.stop(await startOld());
    await fixture.apps.pass(SETTLE_MS);
    await passDays(60);
    await fixture.apps.stop(await fixture.apps.start(fixture.job('old', YEARLY)));
    await passDays(1);
    await passDays(60);
    expect(await stored('old')).toEqual(EVERYTHING);
    await passDays(30);
    expect(await stored('old')).toEqual(NOTHING);
  });

  it('leave no markers 90 days after a removal, however many jobs were removed', async () => {
    const names = Array.from({ length: 45 }, (_, index) => `tenant-${index}`);
    for (const name of names) {
      await jobsOf(survivor).register(name, { cron: YEARLY }, fixture.handler);
      await jobsOf(survivor).remove(name);
    }
    expect(await stored('tenant-0')).toMatchObject({ hasControl: true, hasLog: true });
    await passDays(91);
    await fixture.apps.pass(SETTLE_MS);
    for (const name of names) expect(await stored(name)).toEqual(NOTHING);
  });
});
