/** Canary tests: they fail when a driver release changes an undocumented member that the backend uses. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import * as driver from 'mongodb';
import mongoose from 'mongoose';
import type { DriverClient } from '../../../../lib/backends/mongodb/connection/driver.js';
import {
  acceptRestoredPrimary,
  isClosed,
  lacksPrimary,
  serversOf,
  topologyOf,
} from '../../../../lib/backends/mongodb/connection/driver-internals.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { until } from '../../../support/until.js';

let server: MongodbServer;
beforeAll(async () => {
  server = await MongodbServer.startReplicated();
}, 120_000);
afterAll(() => server.stop());

describe.each([
  ['mongodb', driver],
  ['mongoose', mongoose.mongo],
])('a client of %s', (_, { MongoClient, ObjectId }) => {
  const newClient = () =>
    new MongoClient(server.url, { heartbeatFrequencyMS: 500 }) as unknown as DriverClient;

  it('reveals its servers, and whether it was closed', async () => {
    const client = newClient();
    const state = () => [isClosed(client), serversOf(client).map(({ type }) => type)];
    expect(state()).toEqual([false, []]);
    await client.connect();
    expect(state()).toEqual([false, ['RSPrimary']]);
    await client.close();
    expect(state()).toEqual([true, []]);
  });

  it('ignores a primary with a lower election term until the term is reset', async () => {
    const client = newClient();
    await client.connect();
    try {
      Object.assign(topologyOf(client)!, { maxElectionId: new ObjectId('7fffffff00000000000000ff') });
      await until(() => lacksPrimary(client), 'the primary is ignored');

      acceptRestoredPrimary(client);

      await until(() => !lacksPrimary(client), 'the primary is accepted');
    } finally {
      await client.close();
    }
  });
});

it.each([
  [
    'is kept while a member that may be the newer primary is unreachable',
    { error: new Error('timed out') },
    2,
  ],
  ['is reset once all other members follow the ignored primary', { primary: 'a' }, null],
])('the election term %s', (_, third, expected) => {
  const members = [
    { address: 'a', error: new Error('primary marked stale due to electionId/setVersion mismatch') },
    { address: 'b', primary: 'a' },
    { address: 'c', ...third },
  ];
  const description = { servers: new Map(members.map((each) => [each.address, each])), maxElectionId: 2 };

  acceptRestoredPrimary({ topology: { description } } as unknown as DriverClient);

  expect(description.maxElectionId).toBe(expected);
});
