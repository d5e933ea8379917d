import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';
import type { Instance } from '../../models/jobs/cluster.js';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

describe('a once-per-tick job', () => {
  const fixture = new ClusterFixture();

  /** The scheduler's own interval then fires between two ticks. */
  async function start(timer: MethodDecorator) {
    await fixture.pass(300);
    const provider = (one: Instance) =>
      providerWith([timer, OncePerTick()], () => fixture.ran.push(one.name));
    let Job!: new () => { run(): Promise<unknown> };
    const instance = await fixture.start((one) => [(Job = provider(one) as typeof Job)]);
    return { instance, job: instance.app.get(Job) };
  }

  /** Makes the server execute nothing for longer than `callTimeout`. */
  function pauseServer({ network }: Instance): void {
    const endMs = Date.now() + 2_500;
    network.conditions = (message) => (message === 'request' ? Math.max(0, endMs - Date.now()) : 0);
  }

  it.each([2_000, 10_000])(
    'with an @Interval of %i ms goes on after both of its timers have fired late',
    async (periodMs) => {
      const { instance } = await start(Interval(periodMs));
      for (let round = 0; round < 4; round++) {
        await fixture.pass(3 * periodMs - (Date.now() % periodMs) + 50);
        fixture.cluster.block(periodMs + 100);
        pauseServer(instance);
        await fixture.pass(10_000);
      }
      fixture.ran.length = 0;
      await fixture.pass(3 * periodMs);
      expect(fixture.ran).toHaveLength(3);
    },
  );

  it('with @Cron goes on after a direct call for a tick that has run meets a slow server', async () => {
    const { instance, job } = await start(Cron('*/10 * * * * *'));
    await fixture.until('03:00:01');
    fixture.ran.length = 0;
    pauseServer(instance);
    void job.run();
    await fixture.until('03:00:31');
    expect(fixture.ran).toHaveLength(3);
  });
});
