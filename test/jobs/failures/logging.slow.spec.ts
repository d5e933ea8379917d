import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { JobHandler, Locked, OncePerTick } from 'nestjs-interlock';
import { ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const failWith = (message: string) => (): Promise<never> => Promise.reject(new Error(message));
const atThree = (): MethodDecorator => Cron('0 0 3 * * *', { timeZone: 'UTC' });

it("logs a handler's first error, and names every failed job, while another handler keeps failing", async () => {
  const { jobs } = await fixture.start(() => [
    providerWith([JobHandler('sync')], failWith('revoked token')),
    providerWith([JobHandler('billing')], failWith('no such column')),
  ]);
  for (let shop = 0; shop < 25; shop++) await jobs.schedule(`sync:${shop}`, { handler: 'sync', every: '5s' });
  await fixture.pass(17_000);
  for (let shop = 0; shop < 25; shop++) expect(fixture.logged.join()).toMatch(new RegExp(`sync:${shop}\\b`));
  await jobs.schedule('billing:42', { handler: 'billing', at: Date.now() });
  await fixture.pass(2_000);
  expect(fixture.logged).toContainEqual(expect.stringMatching(/billing:42.*no such column/));
});

it.each([
  ['@OncePerTick', OncePerTick()],
  ['@Locked', Locked('report')],
])("logs the failure of a tick of Nest's scheduler under %s with the job's name", async (_, guard) => {
  await fixture.start(() => [providerWith([atThree(), guard], failWith('out of paper'))]);
  await fixture.until('03:00:02');
  expect(fixture.logged.filter((line) => /Job\.run.*out of paper/.test(line))).toHaveLength(1);
});

it('calls the lock of a run stuck only after the atMost of its job', async () => {
  const { locks } = await fixture.start(() => [
    providerWith([atThree(), OncePerTick({ atMost: '30s' }), Locked('report')], hang),
  ]);
  await fixture.until('03:00:02');
  await expect(locks.acquire('report', { wait: 0 })).rejects.toHaveProperty('code', 'LOCK_TIMEOUT');
  await fixture.until('03:00:29');
  expect(fixture.logged).toEqual([]);
  await fixture.until('03:00:50');
  expect(fixture.logged).toContainEqual(expect.stringContaining('"report" is stuck'));
});
