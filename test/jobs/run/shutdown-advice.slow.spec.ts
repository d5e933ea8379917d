import { expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly } from 'nestjs-interlock';
import { ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const hasAdvice = (text = ''): boolean => text.includes('enableShutdownHooks()');

it.each([
  ['a missed and a crashed run without a SIGTERM listener', 0, ['died', 'missed']],
  ['nothing with a SIGTERM listener', 1, []],
])('enableShutdownHooks is advised for %s', async (_name, listeners, advised) => {
  jest.spyOn(process, 'listenerCount').mockImplementation((name) => (name === 'SIGTERM' ? listeners : 0));
  const jobs = () => [
    providerWith([Cron('0 0 * * * *'), LeaderOnly()], hang, 'Crashes'),
    providerWith([Cron('5 0 * * * *'), LeaderOnly()], () => undefined, 'Missed'),
    providerWith([Cron('50 0 * * * *'), LeaderOnly()], () => Promise.reject(new Error('bad input')), 'Fails'),
  ];
  const leader = await fixture.start(jobs);
  await fixture.start(jobs);
  await fixture.until('03:00:02');
  leader.crash();
  await fixture.until('03:01:00');
  const outcomes = fixture.alerts.filter(({ error }) => hasAdvice(error)).map(({ outcome }) => outcome);
  expect(fixture.alerts).toHaveLength(3);
  expect([outcomes.sort(), fixture.logged.filter(hasAdvice).length]).toEqual([advised, advised.length]);
});
