/** Applications with different leader-only jobs that share a prefix, as in a monorepo. */
import { describe, expect, it } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Cron, Interval } from '@nestjs/schedule';
import { LeaderOnly, OnElected } from 'nestjs-interlock';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';

const fixture = new ClusterFixture({ leadership: { address: 'http://10.0.0.7:3000' } });
const nothing = (): void => undefined;
const hourly = (name: string, group = 'default'): Provider =>
  providerWith([Cron('30 * * * *'), LeaderOnly(group)], nothing, name);
const warnings = (): string[] => fixture.logged.map((line) => line.replace(/\. Unless .*/, ''));
const lacks = (job: string): string =>
  `${job}.run runs on no instance: instance-1 leads "default" and does not have this job`;

describe('a leader of another application', () => {
  it('is named once for each cron job and interval, with the remedy', async () => {
    await fixture.start(() => [hourly('Carts')]);
    await fixture.start(() => [
      hourly('Mails'),
      providerWith([Interval(1_000), LeaderOnly()], nothing, 'Poll'),
    ]);
    await fixture.pass(45_000);
    expect(warnings()).toEqual([lacks('Mails'), lacks('Poll')]);
    expect(fixture.logged[0]).toContain('give each its own group name');
    await fixture.pass(120_000);
    expect(fixture.logged).toHaveLength(2);
  });

  it('is named although both have a common job', async () => {
    await fixture.start(() => [hourly('Carts'), hourly('Common')]);
    await fixture.start(() => [hourly('Mails'), hourly('Common')]);
    await fixture.pass(45_000);
    expect(warnings()).toEqual([lacks('Mails')]);
  });

  it('is named after ten minutes if it has no jobs of its own', async () => {
    await fixture.start(() => [providerWith([OnElected()], nothing, 'Feed')]);
    await fixture.start(() => [hourly('Mails')]);
    await fixture.pass(590_000);
    expect(warnings()).toEqual([]);
    await fixture.pass(60_000);
    expect(warnings()).toEqual([lacks('Mails')]);
  });
});

describe('no warning is logged', () => {
  it('if each application has its own group', async () => {
    await fixture.start(() => [hourly('Carts', 'api')]);
    for (let count = 0; count < 2; count++) await fixture.start(() => [hourly('Mails', 'worker')]);
    await fixture.pass(660_000);
    expect(fixture.logged).toEqual([]);
  });

  it('in a slow rolling deployment that adds a job', async () => {
    const old = await fixture.start(() => [hourly('Carts')]);
    await old.jobs.register('cleanup:instance-1', { cron: '0 12 * * *' }, nothing);
    for (let count = 0; count < 2; count++) await fixture.start(() => [hourly('Carts'), hourly('Mails')]);
    await fixture.pass(480_000);
    await fixture.cluster.stop(old);
    await fixture.pass(180_000);
    expect(fixture.logged.filter((line) => !line.includes('cleanup:instance-1'))).toEqual([]);
  });
});

describe('a leader of the same application that has not applied the schedule', () => {
  it('is named with that cause', async () => {
    await fixture.start(() => [providerWith([LeaderOnly()], nothing, 'Reports')]);
    await fixture.start(() => [hourly('Reports')]);
    await fixture.pass(1_200_000);
    expect(fixture.logged).toEqual([
      expect.stringMatching(/^Reports\.run runs on no instance.*PM2.*schedule it on all/),
    ]);
  });
});
