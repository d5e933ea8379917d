import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { mongodbProxies } from '../../../support/network/mongodb-protocol.js';
import { MongodbReplicaSet, replicaSetUrl } from '../../../support/servers/mongodb-replica-set.js';
import { MongodbServer, REPLICA_SET } from '../../../support/servers/mongodb-server.js';
import { until } from '../../../support/until.js';
import { increment, open, openError } from './connections.js';

let set: MongodbReplicaSet;
beforeAll(async () => {
  set = await MongodbReplicaSet.start();
}, 120_000);
afterAll(() => set.stop());

it('rejects a direct connection to a secondary, and warns about one to the primary', async () => {
  const [secondary] = await set.secondaries();
  expect(await openError(`${secondary!.url}?directConnection=true`)).toMatch(/^denied: .*is not the primary/);
  await using connection = await open(`${(await set.primary()).url}?directConnection=true`);
  expect(connection.warnings).toEqual([expect.stringContaining('stop working after a failover')]);
});

it('uses the primary although the client reads from secondaries', async () => {
  const client = new MongoClient(set.url, { readPreference: 'secondary', monitorCommands: true });
  const addresses = new Set<string>();
  client.on('commandStarted', ({ address }) => addresses.add(address));
  try {
    await using connection = await open(client);
    await connection.aggregate('read', []);
    await connection.serverTimeMs();
    expect([...addresses]).toEqual([(await set.primary()).address]);
  } finally {
    await client.close();
  }
});

it('follows an election while the old primary is unresponsive, and revalidates the leases', async () => {
  const proxies = await mongodbProxies(set.advertisedPorts);
  const client = new MongoClient(replicaSetUrl(proxies.map(({ port }) => port)));
  try {
    await using connection = await open(client);
    expect(connection.warnings).toEqual([]);
    proxies[set.servers.indexOf(await set.primary())]!.pause();
    await set.stepDown();
    await until(() => connection.doubts.length > 0, 'leases are revalidated');
    await until(() => increment(connection).then(Boolean, () => false), 'a write succeeds');
  } finally {
    await client.close();
    await Promise.all(proxies.map((proxy) => proxy.stop()));
  }
}, 120_000);

it('builds a missing TTL index while a secondary cannot finish it', async () => {
  const collection = (await set.primary()).collection('unindexed');
  await collection.insertOne({ _id: 'key', holders: [] });
  const [secondary] = await set.secondaries();
  const resume = await secondary!.failPoint('hangAfterStartingIndexBuild');
  try {
    await using connection = await open(set.url, { collection: 'unindexed' });
    expect(connection.warnings).toEqual([]);
    expect(await collection.indexExists('deleteAt_1')).toBe(true);
  } finally {
    await resume();
  }
}, 120_000);

it('reports a lost secondary as spare, and no member as up without a majority', async () => {
  await using connection = await open(set.url);
  const summary = async (): Promise<string> =>
    (await connection.nodes(1_000))
      .map(({ role, state, spare }) => `${role} ${state}${spare ? ' spare' : ''}`)
      .toSorted()
      .join(', ');
  const untilHealth = (expected: string): Promise<void> =>
    until(async () => (await summary()) === expected, expected);
  const [first, second] = await set.secondaries();
  await untilHealth('primary up, replica up spare, replica up spare');
  await first!.kill();
  await untilHealth('primary up, replica up spare, unknown down spare');
  await second!.kill();
  expect(await summary()).not.toMatch(/ up(?! spare)/);
}, 120_000);

it('explains a set that is not initiated, and warns about an arbiter', async () => {
  const [member, arbiter] = await Promise.all([MongodbServer.startMember(), MongodbServer.startMember()]);
  try {
    expect(await openError(`${member.url}?directConnection=true`)).toMatch(/^unknown: .*rs.initiate/);
    const members = [
      { _id: 0, host: member.address },
      { _id: 1, host: arbiter.address, arbiterOnly: true },
    ];
    await member.admin({
      replSetInitiate: { _id: REPLICA_SET, members, settings: { heartbeatIntervalMillis: 250 } },
    });
    await set.elect(member);
    await using connection = await open(member.url);
    expect(connection.warnings).toEqual([expect.stringContaining('has an arbiter')]);
  } finally {
    await Promise.all([member.stop(), arbiter.stop()]);
  }
}, 120_000);
