import { expect, it } from '@jest/globals';
import assert from 'node:assert/strict';
import { mongodb } from 'nestjs-interlock/mongodb';
import { isGrant } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { MongodbReplicaSet } from '../../support/servers/mongodb-replica-set.js';

it('does not report a lease as gone because a deposed primary has never seen it', async () => {
  await using set = await MongodbReplicaSet.start({ partitionable: true, electionTimeoutMs: 60_000 });
  const fixture = new BackendFixture();
  const deposed = await set.primary();
  const [successor] = await set.secondaries();
  assert(successor);
  const options = { directConnection: true, changeStream: false };
  try {
    const adopter = await fixture.start(mongodb(deposed.url, options));
    await set.untilUp();
    set.isolate(deposed);
    await set.elect(successor);
    const holder = await fixture.start(mongodb(successor.url, options));
    const grant = await holder.backend.claim(fixture.claim({ ttlMs: 120_000 }));
    assert(isGrant(grant));

    await expect(adopter.backend.renew([grant])).rejects.toMatchObject({ name: 'BackendError' });

    expect(await holder.backend.renew([grant])).toEqual(['renewed']);
  } finally {
    await fixture.stopAll();
  }
}, 120_000);
