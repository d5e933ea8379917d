import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { granted } from '../../support/backends/claim-results.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { RedisQuorum } from '../../support/servers/redis-quorum.js';
import { until } from '../../support/until.js';

const TTL_MS = 3_600_000;
const LINGER_MS = 600_000;

describe('a node that reconnects after it missed a lingering release', () => {
  const fixture = new BackendFixture();
  let quorum: RedisQuorum;
  let wire: FaultProxy;
  let backend: LockBackend;

  beforeEach(async () => {
    quorum = await RedisQuorum.start(3, ['--appendonly', 'yes']);
    wire = await FaultProxy.to(quorum.server(0).port);
    const nodes = [wire.url, ...quorum.urls.slice(1)];
    ({ backend } = await fixture.start(quorum.backend({ nodes, nodeTimeout: '2s' })));
  });

  afterEach(async () => {
    await fixture.stopAll();
    await wire.stop();
    await quorum.stop();
  });

  const remainingMs = async (key: string) => Number(await quorum.server(0).call('PTTL', `{${key}}:vote`));

  async function hold(key: string): Promise<Grant> {
    const grant = granted(await backend.claim(fixture.claim({ key, ttlMs: TTL_MS, firm: true })));
    await until(async () => (await remainingMs(key)) > 0, 'the vote');
    return grant;
  }

  const untilRemoved = (key: string) => until(async () => (await remainingMs(key)) < 0, 'the removal');

  it('keeps the vote only for the rest of the period', async () => {
    const grant = await hold('key');
    await wire.refuse();
    await backend.release(grant, LINGER_MS);
    await sleep(600);
    await wire.accept();

    await until(async () => (await remainingMs('key')) <= LINGER_MS, 'the release');
    expect(await remainingMs('key')).toBeLessThan(LINGER_MS - 500);
    expect(await remainingMs('key')).toBeGreaterThan(0);
  });

  it('removes the vote if the period is over', async () => {
    const grant = await hold('key');
    await wire.refuse();
    expect(await backend.release(grant, 1)).toBe('released');
    await sleep(10);
    await wire.accept();

    await untilRemoved('key');
  });

  it('does not extend the vote of a marker that was cleared meanwhile', async () => {
    const [marker, later] = [await hold('marker'), await hold('later')];
    await wire.refuse();
    await backend.release(marker, 2 * TTL_MS);
    expect(await backend.evict('marker')).toBe(true);
    await backend.release(later, 1);
    await wire.accept();

    await untilRemoved('later');
    expect(await remainingMs('marker')).toBeLessThanOrEqual(TTL_MS);
  });

  it('also removes the vote of an earlier plain release, however many lingering ones followed', async () => {
    const grant = await hold('key');
    await wire.refuse();
    expect(await backend.release(grant)).toBe('released');
    for (let batch = 0; batch < 101; batch++) {
      const claims = Array.from({ length: 100 }, () => fixture.claim({ key: 'other' }));
      await Promise.allSettled(claims.map((claim) => backend.release({ ...grant, claim }, 1)));
    }
    await wire.accept();

    await untilRemoved('key');
  });
});
