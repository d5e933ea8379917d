/** Canary tests: they fail when a driver release changes an undocumented member that the backend uses. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import * as driver from 'mongodb';
import mongoose from 'mongoose';
import type { DriverClient } from '../../../../lib/backends/mongodb/connection/driver.js';
import {
  copyIfClosing,
  forgetElectionTerm,
  ignoresRestoredPrimary,
  isClosed,
  lacksPrimary,
  serversOf,
  topologyOf,
  urlOf,
} from '../../../../lib/backends/mongodb/connection/driver-internals.js';
import { RestoreDetector } from '../../../../lib/backends/mongodb/connection/restore-detector.js';
import { settingsOf } from '../../../../lib/backends/mongodb/mongodb-settings.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { until } from '../../../support/until.js';

let server: MongodbServer;
beforeAll(async () => {
  server = await MongodbServer.startReplicated();
}, 120_000);
afterAll(() => server.stop());

describe.each([
  ['mongodb', driver],
  // Mongoose has its own copy of the driver, in an older version.
  ['mongoose', mongoose.mongo as unknown as typeof driver],
])('a client of %s', (name, { MongoClient, ObjectId }) => {
  const newClient = () =>
    new MongoClient(server.url, { heartbeatFrequencyMS: 500 }) as unknown as DriverClient;

  it('reveals its URL, its servers, and whether it was closed', async () => {
    const client = newClient();
    const state = () => [isClosed(client), serversOf(client).map(({ type }) => type)];
    expect(urlOf(client)).toBe(server.url);
    expect(state()).toEqual([false, []]);
    await client.connect();
    expect(state()).toEqual([false, ['RSPrimary']]);
    await client.close();
    expect(state()).toEqual([true, []]);
  });

  it('can be copied with its options as soon as it closes, also if it is of a subclass', async () => {
    const auth = await server.createUser(`user of ${name}`, ['find']);
    class ShopClient extends MongoClient {
      constructor() {
        const url = new URL(server.url);
        url.searchParams.set('authMechanism', 'SCRAM-SHA-256');
        super(url.href, { auth, maxPoolSize: 7 });
      }
    }
    const client = (await new ShopClient().connect()) as unknown as DriverClient;
    expect(copyIfClosing(client)).toBeUndefined();
    const closed = client.close();
    const copy = copyIfClosing(client)!;
    await closed;
    const status = await copy
      .db()
      .command({ connectionStatus: 1 }, {})
      .finally(() => copy.close());
    expect(status).toMatchObject({ authInfo: { authenticatedUsers: [{ user: auth.username }] } });
    expect([copy instanceof ShopClient, copy.options.maxPoolSize]).toEqual([false, 7]);
  });

  it('ignores a primary with a lower election term until the term is reset', async () => {
    const client = newClient();
    await client.connect();
    try {
      Object.assign(topologyOf(client)!, { maxElectionId: new ObjectId('7fffffff00000000000000ff') });
      await until(() => lacksPrimary(client), 'the primary is ignored');

      expect(ignoresRestoredPrimary(client)).toBe(true);
      forgetElectionTerm(client);

      await until(() => !lacksPrimary(client), 'the primary is accepted');
    } finally {
      await client.close();
    }
  });
});

const STALE = {
  address: 'a',
  error: new Error('primary marked stale due to electionId/setVersion mismatch'),
};

it.each([
  [
    'is kept while a member that may be the newer primary is unreachable',
    { error: new Error('timed out') },
    false,
    2,
    [],
  ],
  [
    'is reset once all other members follow the ignored primary',
    { primary: 'a' },
    false,
    null,
    ['now accepts'],
  ],
  ["is kept in the application's own client", { primary: 'a' }, true, 2, ['restart the application']],
])('the election term %s', (_, third, isSupplied, term, warned) => {
  const members = [STALE, { address: 'b', primary: 'a' }, { address: 'c', ...third }];
  const description = { servers: new Map(members.map((each) => [each.address, each])), maxElectionId: 2 };
  const client = { topology: { description } } as unknown as DriverClient;
  const warnings: string[] = [];
  const settings = settingsOf(isSupplied ? new driver.MongoClient(server.url) : server.url);
  const detector = new RestoreDetector(settings, ({ message }) => void warnings.push(message));

  detector.check(client);
  detector.check(client);

  expect(description.maxElectionId).toBe(term);
  expect(warnings).toEqual(warned.map((text) => expect.stringContaining(text)));
});
