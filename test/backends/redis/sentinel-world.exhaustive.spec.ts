import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { RedisSentinelTopology } from '../../support/servers/redis-sentinel.js';

describe('the Sentinel fixture', () => {
  let topology: RedisSentinelTopology;
  beforeAll(async () => {
    topology = await RedisSentinelTopology.start();
  });
  afterAll(() => topology.stop());

  it('keeps writes in a clean failover', async () => {
    const before = await topology.primary();
    await before.call('SET', 'written', '1');
    await before.call('WAIT', 2, 1000);
    const after = await topology.failOver();
    expect(after).not.toBe(before);
    expect(await after.call('GET', 'written')).toBe('1');
    await topology.settle();
    expect(await topology.replicas()).toContain(before);
  });

  it('loses acknowledged writes in a lossy failover, and rejoins the old primary as a replica', async () => {
    const before = await topology.primary();
    await before.call('SET', 'kept', '1');
    await before.call('WAIT', 2, 1000);
    const after = await topology.losingFailOver(() => before.call('SET', 'lost', '1'));
    expect(await after.call('MGET', 'kept', 'lost')).toEqual(['1', null]);
    await topology.heal();
    expect(await topology.primary()).toBe(after);
    expect(await topology.replicas()).toContain(before);
  });

  it('replaces a paused primary', async () => {
    const before = await topology.primary();
    before.freeze();
    const after = await topology.successorOf(before);
    await after.call('SET', 'written', '2');
    await topology.heal();
    expect(await before.call('GET', 'written')).toBe('2');
  });
});
