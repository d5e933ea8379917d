import { expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { SignalService } from 'nestjs-interlock/signals';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { until } from '../support/until.js';

/** Resolves when the current primary has registered all waiters. */
function subscribed(signals: SignalService): Promise<void> {
  const look = (): Promise<boolean> =>
    signals.tryWait('nothing', { timeout: 0 }).then(
      () => true,
      () => false,
    );
  return until(look, 'a look at the server');
}

/** Checks that a waiter receives the next signal after a failover, or learns that it may have missed some. */
async function waitThrough(create: () => LockBackend, failOver: () => Promise<unknown>): Promise<void> {
  Logger.overrideLogger(false);
  const parties = [create(), create()].map((backend) => {
    const locks = new LockService(backend, { prefix: 'failover' });
    return { locks, signals: new SignalService(locks) };
  });
  const [one, two] = parties.map(({ signals }) => signals) as [SignalService, SignalService];
  try {
    const outcome = Promise.allSettled([one.wait('x', { timeout: '1m' })]);
    await subscribed(one);
    await failOver();
    const repeat = setInterval(() => void two.broadcast('x', 'after').catch(() => 0), 50);
    const [settled] = await outcome;
    clearInterval(repeat);
    if (settled.status === 'fulfilled') expect(settled.value).toEqual({ name: 'x', data: 'after' });
    else expect(settled.reason).toMatchObject({ message: expect.stringContaining('may have been missed') });
    // requests may fail until the new primary is found
    const hearAgain = (): Promise<unknown> => one.wait('y', { timeout: '30s' }).catch(hearAgain);
    const again = hearAgain();
    await until(async () => (await two.broadcast('y').catch(() => 0)) === 1, 'somebody who hears it');
    await again;
  } finally {
    for (const { signals, locks } of parties) {
      await signals.stop();
      await locks.stop();
    }
  }
}

it('a Sentinel failover loses no signal silently', async () => {
  await using world = await RedisSentinelTopology.start();
  const create = (): LockBackend => redis({ sentinels: world.sentinels, name: world.name });
  await waitThrough(create, () => world.failOver());
});

it('a failover that loses subscriptions rejects their waiters', async () => {
  await using world = await RedisClusterTopology.start();
  const create = (): LockBackend => redis({ cluster: world.nodes });
  await waitThrough(create, async () => world.losingFailOver(await world.primaryOf('{failover}')));
});
