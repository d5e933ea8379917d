import { describe, expect, it } from '@jest/globals';
import { Interval } from '@nestjs/schedule';
import { Sharded } from 'nestjs-interlock';
import type { Instance } from '../models/jobs/cluster.js';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { providerWith } from '../jobs/support/provider-with.js';

describe('the warning about shards without a live owner', () => {
  const fixture = new ClusterFixture();
  const warnings = (): string[] => fixture.logged.filter((line) => line.includes('without a live owner'));

  function start(): Promise<Instance> {
    const sharded = Sharded({ group: 'outbox', shards: 8 }) as MethodDecorator;
    return fixture.start(() => [providerWith([Interval(1_000), sharded], () => undefined)]);
  }

  async function startRepeatedly(lifeMs: number, end: (instance: Instance) => unknown): Promise<void> {
    await start();
    await fixture.pass(5_000);
    for (let count = 0; count < 5; count++) {
      const instance = await start();
      await fixture.pass(lifeMs);
      await end(instance);
      await fixture.pass(3_000);
    }
    await fixture.pass(15_000);
  }

  it.each([200, 4_000])('is logged once if an instance keeps crashing after %i ms', async (lifeMs) => {
    await startRepeatedly(lifeMs, (instance) => instance.crash());
    expect(warnings()).toEqual([expect.stringMatching(/^Shards of "outbox" .* most recently instance-4\./)]);
  });

  it.each([200, 9_000])('is not logged for instances that exit after %i ms', async (lifeMs) => {
    await startRepeatedly(lifeMs, (instance) => fixture.cluster.stop(instance));
    expect(fixture.logged).toEqual([]);
  });

  it('is not logged when several established instances crash', async () => {
    const [, ...others] = [await start(), await start(), await start(), await start()];
    await fixture.pass(30_000);
    for (const instance of others) instance.crash();
    await fixture.pass(20_000);
    expect(warnings()).toEqual([]);
  });
});
