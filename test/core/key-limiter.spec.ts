import { describe, expect, it } from '@jest/globals';
import type { LockOptions } from '../../lib/core/input/options.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { changed, Rig } from '../support/apps/rig.js';
import { times } from '../support/backends/batches.js';

const COMMIT_MS = 10;
const READ = { mode: 'shared' } as const;

/** A service on a server that executes the requests for a key one at a time. */
async function setUp(maxConcurrency = 10) {
  const rig = new Rig();
  const server = { inFlight: 0, peak: 0, isHotKeyStuck: false };
  const rows = new Map<string, Promise<unknown>>();
  async function request<T>(key: string, execute: () => Promise<T>): Promise<T> {
    if (server.isHotKeyStuck && key.endsWith('hot')) return new Promise(() => {});
    server.peak = Math.max(server.peak, ++server.inFlight);
    const commit = Promise.resolve(rows.get(key)).then(() => rig.sleep(COMMIT_MS));
    rows.set(key, commit);
    await commit;
    server.inFlight--;
    return execute();
  }
  const between = (inner: LockBackend): LockBackend =>
    changed(inner, {
      traits: { ...inner.traits, maxConcurrency },
      claim: (claim) => request(claim.key, () => inner.claim(claim)),
      abandon: (claim) => request(claim.key, () => inner.abandon(claim)),
      release: (grant) => request(grant.claim.key, () => inner.release(grant)),
    } satisfies Partial<LockBackend>);
  const { locks } = rig.replica({ between, wait: '1m' });
  await locks.start();
  const crowd = (options: LockOptions) =>
    times(100, () => rig.watch(locks.using('hot', options, () => true)));
  return { rig, server, locks, crowd };
}

describe('a key with many concurrent requests', () => {
  it.each<[string, LockOptions]>([
    ['readers', READ],
    ['permit holders', { permits: 500 }],
    ['single attempts', { wait: 0 }],
  ])('leaves most slots to other keys, beside %s', async (_, options) => {
    const { rig, server, locks, crowd } = await setUp();
    crowd(options);
    await rig.clock.advance(5 * COMMIT_MS);
    const free = rig.watch(locks.using('free', () => true));
    await rig.clock.advance(2 * COMMIT_MS);
    expect(free.value).toBe(true);
    await rig.clock.advance(3_000);
    expect(server.peak).toBeLessThanOrEqual(4);
    expect(locks.unsent).toBe(0);
  });

  it('takes turns with other keys on the only connection', async () => {
    const { rig, locks, crowd } = await setUp(1);
    const readers = crowd(READ);
    const free = rig.watch(locks.using('free', () => true));
    await rig.clock.advance(8 * COMMIT_MS);
    expect(free.value).toBe(true);
    await rig.clock.advance(3_000);
    expect(readers.every(({ value }) => value)).toBe(true);
  });

  it('releases a lease ahead of its own backlog and that of other keys', async () => {
    const { rig, locks, crowd } = await setUp();
    const lease = await rig.within(100, locks.acquire('hot', READ));
    times(300, (n) => rig.watch(locks.using(`k${n}`, () => n)));
    crowd(READ);
    await rig.clock.advance(0);
    const release = rig.watch(lease.release());
    await rig.clock.advance(3 * COMMIT_MS);
    expect(release.value).toBe(true);
    await rig.clock.advance(4_000);
  });

  it('counts its backlog as unsent, and times it out at the deadline', async () => {
    const { rig, locks, crowd } = await setUp();
    const readers = crowd({ ...READ, wait: 50 });
    await rig.clock.advance(0);
    expect(locks.unsent).toBe(97);
    await rig.clock.advance(60);
    expect(readers.at(-1)?.error).toMatchObject({ message: expect.stringContaining('never sent') });
    await rig.clock.advance(1_000);
    expect(await locks.inspect('hot')).toBeNull();
  });

  it('fails its backlog after the call timeout if only that key gets no response', async () => {
    const { rig, server, locks, crowd } = await setUp();
    server.isHotKeyStuck = true;
    const attempts = crowd({ ...READ, wait: 0 });
    for (let n = 0; n < 11; n++) {
      const free = rig.watch(locks.using('free', () => true));
      await rig.clock.advance(100);
      expect(free.value).toBe(true);
    }
    for (const { error } of attempts) expect(error).toMatchObject({ name: 'LockUnavailableError' });
    server.isHotKeyStuck = false;
    await rig.clock.advance(5_000);
  });

  it("does not delay another key's cleanup with its own", async () => {
    const { rig, locks, crowd } = await setUp(400);
    const controller = new AbortController();
    const { signal } = controller;
    // A signal aborts its callers in reverse order.
    rig.watch(locks.acquire('free', { signal }));
    crowd({ ...READ, signal });
    controller.abort();
    await rig.clock.advance(3 * COMMIT_MS);
    expect(await locks.inspect('free')).toBeNull();
    await rig.clock.advance(10_000);
  });
});
