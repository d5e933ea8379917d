import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import type { RedisServer } from '../../support/servers/redis-server.js';

describe('the cluster fixture', () => {
  let topology: RedisClusterTopology;
  beforeAll(async () => {
    topology = await RedisClusterTopology.start();
  });
  afterAll(() => topology.stop());

  const elsewhere = async (key: string): Promise<[home: RedisServer, other: RedisServer]> => {
    const home = await topology.primaryOf(key);
    const other = (await topology.primaries()).find((server) => server !== home);
    if (!other) throw new Error('there is only one primary');
    return [home, other];
  };

  it('keeps writes in a clean failover', async () => {
    const before = await topology.primaryOf('a');
    await before.call('SET', 'a', '1');
    const after = await topology.failOver(before);
    expect(await after.call('GET', 'a')).toBe('1');
    await topology.settle();
    expect(await topology.primaryOf('a')).toBe(after);
    expect(await topology.replicaOf(after)).toBe(before);
  });

  it('loses acknowledged writes in a lossy failover, and rejoins the old primary as a replica', async () => {
    const before = await topology.primaryOf('a');
    await before.call('SET', '{a}:kept', '1');
    await before.call('WAIT', 1, 1000);
    const after = await topology.losingFailOver(before, () => before.call('SET', '{a}:lost', '1'));
    expect(await after.call('MGET', '{a}:kept', '{a}:lost')).toEqual(['1', null]);
    await topology.heal();
    expect(await topology.primaryOf('a')).toBe(after);
    expect(await topology.replicaOf(after)).toBe(before);
  });

  it('replaces a paused primary', async () => {
    const before = await topology.primaryOf('b');
    const replica = await topology.replicaOf(before);
    before.freeze();
    const after = await topology.untilPromoted(replica);
    await after.call('SET', 'b', '2');
    await topology.heal();
    expect(await topology.replicaOf(after)).toBe(before);
  });

  it('migrates a slot with ASK and TRYAGAIN', async () => {
    const [from, to] = await elsewhere('c');
    const slot = await topology.slotOf('c');
    for (const name of ['{c}:1', '{c}:2']) await from.call('SET', name, '1');
    const move = await topology.beginMove(slot, to);
    await move.moveKeys(['{c}:1']);
    await expect(from.call('GET', '{c}:1')).rejects.toThrow(`ASK ${slot} ${to.address}`);
    await expect(from.call('MGET', '{c}:1', '{c}:2')).rejects.toThrow('TRYAGAIN');
    await expect(to.call('GET', '{c}:1')).rejects.toThrow(`MOVED ${slot} ${from.address}`);
    await move.moveKeys();
    await move.finish();
    await topology.settle();
    expect(await topology.primaryOf(slot)).toBe(to);
    expect(await to.call('MGET', '{c}:1', '{c}:2')).toEqual(['1', '1']);
    await expect(from.call('GET', '{c}:1')).rejects.toThrow(`MOVED ${slot} ${to.address}`);
  });
});
