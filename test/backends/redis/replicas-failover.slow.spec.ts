import { expect, it } from '@jest/globals';
import { redis } from '../../../lib/backends/redis/index.js';
import type { Grant } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';

const FAILOVERS = 3;

class Fixture extends BackendFixture implements AsyncDisposable {
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopAll();
  }
}

it('keeps every acknowledged lock through a lossy failover', async () => {
  await using topology = await RedisSentinelTopology.start();
  for (let round = 0; round < FAILOVERS; round++) {
    await using fixture = new Fixture();
    // both: whichever becomes primary has the lock
    const settings = { replicas: 2, replicaTimeout: '300ms' } as const;
    const { backend } = await fixture.start(
      redis({ sentinels: topology.sentinels, name: topology.name, ...settings }),
    );
    const acknowledged: Grant[] = [];
    let refused = 0;
    const claimOn = async (prefix: string): Promise<void> => {
      for (let n = 0; n < 10; n++) {
        const claim = fixture.claim({ key: `trial:${round}-${prefix}${n}`, ttlMs: 60_000 });
        const answer = await backend.claim(claim).catch(() => undefined);
        if (answer && 'fence' in answer) acknowledged.push(answer);
        else refused++;
      }
    };
    await claimOn('before');
    const successor = await topology.losingFailOver(() => claimOn('lost'));
    expect(acknowledged).toHaveLength(10);
    expect(refused).toBe(10);
    for (const { claim } of acknowledged) {
      const value = await successor.call('GET', `{${claim.key}}`);
      expect(String(value).startsWith(`${claim.owner}|`)).toBe(true);
    }
    await topology.heal();
  }
});

it('replicas acknowledge on whichever server of a cluster has the lock', async () => {
  await using topology = await RedisClusterTopology.start();
  await using fixture = new Fixture();
  const { backend } = await fixture.start(
    redis({ cluster: topology.nodes, replicas: 1, replicaTimeout: '300ms' }),
  );
  for (const claimOptions of [
    { mode: 'exclusive' },
    { mode: 'shared' },
    { mode: 'permits', of: 2 },
  ] as const) {
    const claims = Array.from({ length: 20 }, (_, n) =>
      fixture.claim({ ...claimOptions, key: `trial:${claimOptions.mode}${n}` }),
    );
    const grants: Grant[] = [];
    for (const claim of claims) grants.push((await backend.claim(claim)) as Grant);
    expect(grants.map((grant) => grant.claim)).toEqual(claims);
    expect(await backend.renew(grants)).toEqual(claims.map(() => 'renewed'));
    for (const [nth, grant] of grants.entries())
      expect(await backend.release(grant, nth % 2 === 0 ? 0 : 60_000)).toBe('released');
  }
});
