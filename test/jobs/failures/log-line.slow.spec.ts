import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();

it("logs a failed @Cron run with its cause, and without a statement's parameters", async () => {
  const query = 'Failed query: delete from sessions where token = $1';
  const error = new Error(`${query}\nparams: secret`, {
    cause: new Error('relation "sessions" does not exist'),
  });
  const fail = (): Promise<never> => Promise.reject(Object.assign(error, { params: ['secret'] }));
  await fixture.start(() => [providerWith([Cron('0 * * * * *'), OncePerTick()], fail)]);
  await fixture.until('03:00:02');
  expect(fixture.logged.filter((line) => line.startsWith('The run'))).toEqual([
    `The run Job.run@2026-06-01T03:00:00Z failed: ${query}: relation "sessions" does not exist`,
  ]);
});
