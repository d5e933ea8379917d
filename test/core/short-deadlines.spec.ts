import { describe, expect, it } from '@jest/globals';
import { LockService, memory, type LockBackend } from 'nestjs-interlock';
import { changed, Rig } from '../support/apps/rig.js';

/** Above a short `wait` and its grace period, and below `callTimeout`. */
const LATENCY_MS = 600;

/** A service on a healthy but slow server. */
async function setUp() {
  const rig = new Rig();
  const inner = memory({ server: rig.server });
  const slowly = <T>(call: () => Promise<T>): Promise<T> => rig.sleep(LATENCY_MS).then(call);
  const backend = changed(inner, {
    claim: (claim) => slowly(() => inner.claim(claim)),
    abandon: (claim) => slowly(() => inner.abandon(claim)),
  } satisfies Partial<LockBackend>);
  const locks = new LockService(backend, { clock: rig.clock });
  await locks.start();
  return { rig, locks, [Symbol.asyncDispose]: () => rig.within(10_000, locks.stop()) };
}

describe('a caller whose wait ends before the response', () => {
  it('does not make the server count as down for a caller that skips outages', async () => {
    await using service = await setUp();
    const { rig, locks } = service;
    await rig.failure(500, locks.acquire('brief', { wait: '50ms' }));

    const value = locks.singleFlight(
      'other',
      { cached: () => undefined, onUnavailable: 'skip' },
      () => 'loaded',
    );

    expect(await rig.within(5_000, value)).toBe('loaded');
  });

  it('does not fail such a caller that waits behind it for the same key', async () => {
    await using service = await setUp();
    const { rig, locks } = service;
    const brief = rig.watch(locks.once('key', { within: '1s', wait: '50ms' }, () => 'brief'));
    const patient = locks.once('key', { within: '1s', onUnavailable: 'skip' }, () => 'patient');

    expect(await rig.within(5_000, patient)).toBe('patient');
    expect(brief.error).toMatchObject({ name: 'LockUnavailableError' });
    await rig.clock.advance(1_000);
  });
});
