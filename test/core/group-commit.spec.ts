import { describe, expect, it } from '@jest/globals';
import { BackendError } from '../../lib/spi/backend-error.js';
import { isGrant, type BatchEntry, type BatchResult, type LockBackend } from '../../lib/spi/lock-backend.js';
import { changed, Rig } from '../support/apps/rig.js';
import { times } from '../support/backends/batches.js';

const LATENCY_MS = 10;

type Respond = (
  apply: () => Promise<BatchResult[]>,
  entries: readonly BatchEntry[],
) => Promise<BatchResult[]>;

/** A service on a batching server with a fixed latency. */
async function setUp(maxConcurrency: number, respond: Respond = (apply) => apply()) {
  const rig = new Rig();
  const server = { respond, inFlight: 0, peak: 0, singles: 0, batches: [] as number[] };
  async function request<T>(execute: () => Promise<T>, batchSize?: number): Promise<T> {
    if (batchSize) server.batches.push(batchSize);
    else server.singles++;
    server.peak = Math.max(server.peak, ++server.inFlight);
    await rig.sleep(LATENCY_MS);
    server.inFlight--;
    return execute();
  }
  let tryBatch: LockBackend['tryBatch'];
  function between(inner: LockBackend): LockBackend {
    async function apply(entry: BatchEntry): Promise<BatchResult> {
      if (entry.type === 'release')
        return (await inner.release(entry.grant)) === 'released' ? 'released' : 'skipped';
      const response = await inner.claim({ ...entry.claim, queue: false }).catch(() => undefined);
      return response && isGrant(response) ? response : 'skipped';
    }
    tryBatch = (entries) =>
      request(() => server.respond(() => Promise.all(entries.map(apply)), entries), entries.length);
    return changed(inner, {
      traits: { ...inner.traits, maxConcurrency },
      claim: (claim) => request(() => inner.claim(claim)),
      release: (...given) => request(() => inner.release(...given)),
    } satisfies Partial<LockBackend>);
  }
  const { locks, backend } = rig.replica({ between });
  // The rig's `faulty` wrapper does not forward it.
  Object.assign(backend, { tryBatch });
  await locks.start();
  const acquire = (count: number, options = {}) =>
    times(count, (n) => rig.watch(locks.acquire(`k${n}`, options)));
  const heldCount = async (count: number): Promise<number> =>
    (await Promise.all(times(count, (n) => locks.inspect(`k${n}`)))).filter(Boolean).length;
  return { rig, server, locks, acquire, heldCount };
}

const skipAll: Respond = async (_, entries) => entries.map(() => 'skipped');
const loseResponse: Respond = (apply) =>
  apply().then(() => Promise.reject(new BackendError('lost', 'unknown')));

describe('group commit', () => {
  it('is not used while each request has a slot, before or after a burst', async () => {
    const { rig, server, locks } = await setUp(4);
    const run = (count: number) =>
      rig.within(1_000, Promise.all(times(count, (n) => locks.using(`k${n}`, () => n))));
    await run(4);
    expect(server.batches).toEqual([]);
    await run(100);
    await rig.clock.advance(0);
    expect(server.batches.splice(0)).not.toEqual([]);
    await run(4);
    expect(server.batches).toEqual([]);
  });

  it('sends the backlog when a slot is free, without further delay', async () => {
    const { rig, server, acquire } = await setUp(1);
    const calls = acquire(30);
    await rig.clock.advance(2 * LATENCY_MS);
    expect(calls.every(({ value }) => value?.held)).toBe(true);
    expect(server).toMatchObject({ singles: 1, batches: [29] });
  });

  it('uses at most four slots under a sustained load', async () => {
    const { rig, server, acquire } = await setUp(10);
    const calls = acquire(2_000);
    await rig.clock.advance(2 * LATENCY_MS);
    server.peak = 0;
    await rig.clock.advance(10 * LATENCY_MS);
    expect([server.peak, calls.at(-1)?.value?.held]).toEqual([4, true]);
  });

  it('gathers callers whose responses arrive one by one', async () => {
    const { rig, server, locks } = await setUp(8);
    let keys = 0;
    const caller = async (delayMs: number): Promise<void> => {
      await rig.sleep(delayMs);
      for (let cycle = 0; cycle < 20; cycle++) await locks.using(`k${keys++}`, () => undefined);
    };
    const callers = Promise.all(times(100, (n) => caller(Math.min(n, 8))));
    await rig.clock.advance(5 * LATENCY_MS);
    const before = server.singles;
    await rig.clock.advance(20 * LATENCY_MS);
    expect(server.singles).toBe(before);
    await rig.within(10_000, callers);
  });

  it.each([
    ['applied', undefined],
    ['skipped', skipAll],
  ])('keeps FIFO order among %s entries and requests that it cannot batch', async (_, respond) => {
    const { rig, server, locks } = await setUp(1, respond);
    const order: number[] = [];
    const calls = times(60, (n) =>
      locks.acquire(`k${n}`, n % 20 === 2 ? { mode: 'shared' } : {}).then(() => order.push(n)),
    );
    await rig.within(1_000, Promise.all(calls));
    expect(order).toEqual(times(60, (n) => n));
    expect(server).toMatchObject({ peak: 1, batches: [19, 19, 17] });
  });

  it('honors minHold', async () => {
    const { rig, locks, heldCount } = await setUp(1);
    await rig.within(1_000, Promise.all(times(10, (n) => locks.using(`k${n}`, { minHold: '5s' }, () => n))));
    expect(await heldCount(10)).toBe(10);
    await rig.clock.advance(5_000);
  });

  it('times skipped entries out at their deadline', async () => {
    const { rig, locks, acquire } = await setUp(1, skipAll);
    const calls = acquire(50, { wait: 100 });
    await rig.clock.advance(110);
    expect([calls.at(-1)?.error, locks.unsent]).toMatchObject([{ name: 'LockTimeoutError' }, 0]);
  });

  it.each<[string, Respond]>([
    ['is lost', loseResponse],
    ['never arrives', (apply) => apply().then(() => new Promise(() => {}))],
    ['is too short', async (apply) => (await apply()).slice(1)],
    ['is out of order', async (apply) => (await apply()).reverse()],
  ])('fails and cleans up each entry if the response %s', async (_, respond) => {
    const { rig, locks, acquire, heldCount } = await setUp(1, respond);
    const calls = acquire(10, { wait: 0 });
    await rig.clock.advance(1_250);
    for (const { error } of calls.slice(1)) expect(error).toMatchObject({ cause: { certainty: 'unknown' } });
    expect([await heldCount(10), locks.pendingCleanups]).toEqual([1, 0]);
  });

  it('cleans up entries that are aborted in flight', async () => {
    const { rig, server, acquire, heldCount } = await setUp(1);
    const controller = new AbortController();
    acquire(10, { signal: controller.signal });
    await rig.clock.advance(1.5 * LATENCY_MS);
    controller.abort();
    await rig.clock.advance(100);
    expect([server.batches, await heldCount(10)]).toEqual([[9], 1]);
  });

  it('throttles the retries of releases whose response was lost', async () => {
    const { rig, server, acquire } = await setUp(2);
    const calls = acquire(40);
    await rig.clock.advance(100);
    server.respond = loseResponse;
    const released = await rig.within(1_000, Promise.all(calls.map(({ value }) => value!.release())));
    expect([released.every(Boolean), server.peak]).toEqual([true, 2]);
  });

  it('never batches the release of a shared lock', async () => {
    const { rig, server, acquire } = await setUp(1);
    const calls = acquire(5, { mode: 'shared' });
    await rig.clock.advance(10 * LATENCY_MS);
    await rig.within(1_000, Promise.all(calls.map(({ value }) => value!.release())));
    expect(server.batches).toEqual([]);
  });

  it('reports no loss after a lost response to releases that the server does not remember', async () => {
    const { rig, server, acquire } = await setUp(1);
    const calls = acquire(5);
    await rig.clock.advance(10 * LATENCY_MS);
    server.respond = async (_, entries) => {
      for (const entry of entries) if (entry.type === 'release') rig.server.abandon(entry.grant.claim);
      throw new BackendError('lost', 'unknown');
    };
    expect(await rig.within(1_000, Promise.all(calls.map(({ value }) => value!.release())))).toEqual(
      calls.map(() => true),
    );
    expect(server.batches).toHaveLength(2);
  });
});
