import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { redis } from '../../../lib/backends/redis/index.js';
import {
  claimScript,
  evictScript,
  releaseAndClaimScript,
  releaseScript,
} from '../../../lib/backends/redis/scripts/redis-script.js';
import { resendTracker } from '../../../lib/backends/redis/client/resends.js';
import { Locks } from '../../../lib/core/locks.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { failureOf, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';
import { FaultProxy, type CommandFilter } from '../../support/network/fault-proxy.js';

const runs =
  ({ sha }: { readonly sha: string }): CommandFilter =>
  ([name, hash]) =>
    name === 'evalsha' && hash === sha;

describe('a client that was handed in, and sends again what was in flight when its connection broke', () => {
  let trial: RedisFixture;
  let wire: FaultProxy;
  let client: Redis;
  let locks: Locks | undefined;
  beforeAll(async () => {
    trial = await RedisFixture.open();
  });
  beforeEach(async () => {
    wire = await FaultProxy.to(trial.server.port);
    client = new Redis({ port: wire.port, retryStrategy: () => 200 });
    client.on('error', () => undefined);
  });
  afterEach(async () => {
    await locks?.stop();
    locks = undefined;
    await trial.clear();
    client.disconnect();
    await wire.stop();
  });
  afterAll(() => trial.close());

  async function service(): Promise<Locks> {
    locks = new Locks(redis(client), { prefix: 'trial' });
    await locks.start();
    return locks;
  }

  it('[30] makes no loss of a release that the server carried out twice', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const lost = wire.loseReply(runs(releaseScript));
    const released = lease.release();
    await lost.arrived;
    expect(await released).toBe(true);
  });

  it('[30] makes no loss of a release when the scripts are gone by the second time', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const lost = wire.loseReply(runs(releaseScript));
    const released = lease.release();
    await lost.arrived;
    await trial.admin.script('FLUSH');
    expect(await released).toBe(true);
  });

  it('[32] takes a key from the one who had it, not from whoever has it the second time', async () => {
    const self = await service();
    const { backend } = await trial.connect();
    await granted(backend, trial.claim());
    const lost = wire.loseReply(runs(evictScript));
    const forced = self.forceRelease('key');
    await lost.arrived;
    const next = await granted(backend, trial.claim());
    expect(await forced).toBe(true);
    expect(await backend.release(next)).toBe('released');
  });

  it('[30] makes no loss of a hand-off that the server carried out twice', async () => {
    const self = await service();
    const lease = await self.acquire('key');
    const next = self.acquire('key', { wait: '5s' });
    await until(async () => (await self.inspect('key'))?.waiting === 1, 'a place in the line');
    const lost = wire.loseReply(runs(releaseAndClaimScript));
    const released = lease.release();
    await lost.arrived;
    expect(await released).toBe(true);
    const second = await next;
    expect(second.fence).toBeGreaterThan(lease.fence);
    expect(await second.release()).toBe(true);
  });

  it('makes no denial of a claim that was granted, and denied the second time', async () => {
    const { backend } = await trial.connect(redis(client));
    const claim = trial.claim();
    const lost = wire.loseReply(runs(claimScript));
    const failure = failureOf(backend.claim(claim));
    await lost.arrived;
    await trial.admin.config('SET', 'min-replicas-to-write', '3');
    try {
      const { certainty, message } = await failure;
      expect(certainty).toBe('unknown');
      expect(message).toContain(
        'did not confirm the request (acquire trial:key), so its outcome is unknown: too few of its replicas are reachable (',
      );
    } finally {
      await trial.admin.config('SET', 'min-replicas-to-write', '0');
    }
    expect((await backend.inspect('trial:key'))?.holders).toMatchObject([{ owner: claim.owner }]);
  });

  it('is denied what it refuses the first time', async () => {
    const { backend } = await trial.connect(redis(client));
    await trial.admin.config('SET', 'min-replicas-to-write', '3');
    try {
      expect(await failureOf(backend.claim(trial.claim()))).toMatchObject({ certainty: 'denied' });
    } finally {
      await trial.admin.config('SET', 'min-replicas-to-write', '0');
    }
  });

  it('is not believed when it was made to put a step into a transaction of others', async () => {
    const { backend } = await trial.connect(redis(client));
    const grant = await granted(backend, trial.claim());
    await client.multi({ pipeline: false });
    expect(await backend.renew([grant])).not.toContain('gone');
    expect(await failureOf(backend.release(grant))).toMatchObject({ certainty: 'unknown' });
    await client.discard();
    expect(await backend.release(grant)).toBe('released');
  });

  it('is given nothing to keep for later while its connection is being closed', async () => {
    const { backend } = await trial.connect(redis(client));
    wire.pause();
    client.disconnect(true);
    expect(client.status).toBe('ready');
    const claim = trial.claim();
    const { certainty, message } = await failureOf(backend.claim(claim));
    expect(certainty).toBe('denied');
    expect(message).toContain('there is no connection (closing)');
    wire.resume();
    wire.cut();
    const isBack = (): Promise<boolean> =>
      granted(backend, trial.claim({ key: 'trial:other' })).then(
        () => true,
        () => false,
      );
    await until(isBack, 'the next connection');
    expect(await trial.admin.exists('{trial:key}')).toBe(0);
  });
});

describe('whether an answer may be the second one', () => {
  const clock = new ManualClock();
  const cluster = (options: object): Cluster => new Cluster([{ port: 1 }], { lazyConnect: true, ...options });

  it('goes by the pause that a cluster makes before it sends anything again', async () => {
    const repeated = resendTracker(cluster({ retryDelayOnFailover: 100 }), clock)();
    expect(repeated()).toBe(false);
    await clock.advance(99);
    expect(repeated()).toBe(true);
  });

  it('is no where nothing is sent again', async () => {
    const patient = resendTracker(cluster({ retryDelayOnFailover: 0 }), clock)();
    await clock.advance(60_000);
    expect(patient()).toBe(false);
    const careful = new Redis({ lazyConnect: true, autoResendUnfulfilledCommands: false });
    expect(resendTracker(careful, clock)()()).toBe(false);
  });
});
