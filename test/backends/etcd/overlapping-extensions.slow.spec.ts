import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Method } from '../../../lib/backends/etcd/client/grpc.js';
import { LeasePool } from '../../../lib/backends/etcd/lease-pool.js';
import type { Grant } from '../../../lib/spi/lock-backend.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { Gate } from '../../support/gate.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { failWith, intercept, pauseAfter } from './interception.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

const TTL_MS = 20_000;
/** Longer than a shared lease, so the lock gets a dedicated one. */
const HOUR_MS = 3_600_000;

const withTtl = (grant: Grant, ttlMs: number): Grant => ({ ...grant, claim: { ...grant.claim, ttlMs } });

/** Runs an operation until etcd has executed a call. Returns a function that lets it finish. */
async function suspend<T>(at: Method, operation: () => Promise<T>): Promise<() => Promise<T>> {
  const [executed, resumed] = [new Gate(), new Gate()];
  pauseAfter(at, () => {
    executed.open();
    return resumed.opened;
  });
  const result = operation();
  await executed.opened;
  return () => {
    resumed.open();
    return result;
  };
}

/** Starts a backend that holds the fixture's key. */
async function startHolder(fixture: EtcdFixture) {
  const { backend } = await fixture.client();
  const grant = await granted(backend, fixture.claim({ ttlMs: TTL_MS }));
  const renew = async (ttlMs: number) => (await backend.renew([withTtl(grant, ttlMs)]))[0];
  // Revocations run in the background, so the lock may outlast a wrong one for a moment.
  const revoke = jest.spyOn(LeasePool.prototype, 'revoke');

  async function expectHeld(ttlMs: number): Promise<void> {
    const leases = await fixture.leases();
    expect(leases).toHaveLength(1);
    expect(revoke.mock.calls.map(([id]) => BigInt(id).toString(16))).not.toContain(leases[0]);
    for (let nth = 0; nth < 2; nth++) expect(await renew(ttlMs)).toBe('renewed');
    expect(await backend.release(grant)).toBe('released');
    expect(await fixture.entries()).toEqual([]);
  }

  return { backend, grant, renew, expectHeld };
}

describe.each([
  [40_000, 50_000],
  [40_000, HOUR_MS],
  [HOUR_MS, 50_000],
  [HOUR_MS, 2 * HOUR_MS],
])('when an extension to %i ms overlaps with a later one to %i ms', (earlierMs, laterMs) => {
  it('the lock stays held if both read the entry and the later one moves it', async () => {
    await using fixture = new EtcdFixture(server);
    const { renew, expectHeld } = await startHolder(fixture);
    const earlier = await suspend('KV/Range', () => renew(earlierMs));
    expect(await renew(laterMs)).toBe('renewed');
    expect(await earlier()).toBe('unknown');
    await expectHeld(laterMs);
  });

  it('the lock stays held if both read the entry and the earlier one moves it', async () => {
    await using fixture = new EtcdFixture(server);
    const { renew, expectHeld } = await startHolder(fixture);
    const earlier = await suspend('KV/Range', () => renew(earlierMs));
    const later = await suspend('KV/Range', () => renew(laterMs));
    expect(await earlier()).toBe('renewed');
    expect(await later()).toBe('unknown');
    await expectHeld(TTL_MS);
  });

  it('the lock stays held if the earlier one is confirmed last', async () => {
    await using fixture = new EtcdFixture(server);
    const { renew, expectHeld } = await startHolder(fixture);
    const earlier = await suspend('KV/Txn', () => renew(earlierMs));
    expect(await renew(laterMs)).toBe('renewed');
    await earlier();
    await expectHeld(laterMs);
  });

  it('the lock is renewed if the earlier one is confirmed after the response to the later one was lost', async () => {
    await using fixture = new EtcdFixture(server);
    const { renew, expectHeld } = await startHolder(fixture);
    const earlier = await suspend('KV/Txn', () => renew(earlierMs));
    intercept('KV/Txn', (send) => send().then(() => failWith('etcdserver: request timed out')));
    await expect(renew(laterMs)).rejects.toMatchObject({ certainty: 'unknown' });
    await earlier();
    expect(await renew(earlierMs)).toBe('renewed');
    await expectHeld(earlierMs);
  });
});

describe.each(['KV/Range', 'KV/Txn'] as const)('while an extension awaits the response to %s', (at) => {
  it('a renewal does not report a loss', async () => {
    await using fixture = new EtcdFixture(server);
    const { renew, expectHeld } = await startHolder(fixture);
    const extension = await suspend(at, () => renew(HOUR_MS));
    expect(await renew(TTL_MS)).not.toBe('gone');
    expect(await extension()).toBe('renewed');
    await expectHeld(TTL_MS);
  });

  it.each([0, 60_000])('a release that lingers for %i ms succeeds', async (lingerMs) => {
    await using fixture = new EtcdFixture(server);
    const { backend, grant, renew } = await startHolder(fixture);
    const extension = await suspend(at, () => renew(HOUR_MS));
    expect(await backend.release(grant, lingerMs)).toBe('released');
    await extension();
    expect(await renew(HOUR_MS)).toBe('gone');
    expect(await fixture.entries()).toHaveLength(lingerMs === 0 ? 0 : 1);
  });
});
