import { expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { JobHandler, type JobContext } from 'nestjs-interlock';
import { nestLogSink } from '../../../lib/nest/logging/log-sink.js';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const URL_WITH_PASSWORD = 'https://shop:hunter2@example.com/';
const MASKED = 'https://shop:***@example.com/';

it("a password in a job's error reaches neither its history, its report nor the log", async () => {
  const error = new Error(`Cannot fetch ${URL_WITH_PASSWORD}`);
  const { jobs } = await fixture.start(() => [
    providerWith([JobHandler('sync')], async ({ log }: JobContext) => {
      log(String(error));
      throw error;
    }),
  ]);
  await jobs.schedule('job', { handler: 'sync', at: Date.now() });
  await fixture.pass(5_000);
  const run = await jobs.run((await jobs.runs('job'))[0]!.id);
  const logged = jest.mocked(Logger.prototype.error).mock.calls;
  for (const text of [run?.error, run?.stack, run?.log, fixture.alerts, logged].map((one) =>
    JSON.stringify(one),
  )) {
    expect(text).toContain(MASKED);
    expect(text).not.toContain('hunter2');
  }
  expect(error.message).toContain(URL_WITH_PASSWORD);
});

it('any line of the log masks a password, also in its stack', () => {
  nestLogSink('test').error(URL_WITH_PASSWORD, `Error: ${URL_WITH_PASSWORD}`);
  expect(Logger.prototype.error).toHaveBeenCalledWith(MASKED, `Error: ${MASKED}`);
});
