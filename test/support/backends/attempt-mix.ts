import { randomUUID } from 'node:crypto';
import * as fc from 'fast-check';
import { isGrant, type LockBackend } from '../../../lib/spi/lock-backend.js';
import type { BackendFixture } from './backend-fixture.js';
import { until } from '../until.js';

interface AttemptMix {
  readonly seed: number;
  readonly backends: readonly LockBackend[];
  readonly ttlsMs: readonly number[];
  /** Drops connections. */
  cut(): void;
}

const ATTEMPTS = 160;
const WORKERS = 4;

/**
 * Runs a seeded mix of concurrent attempts on `mix:` keys, and ends each as the core does.
 *
 * @returns the kinds of outcome that occurred
 */
export async function runAttemptMix(fixture: BackendFixture, mix: AttemptMix): Promise<string[]> {
  const attempt = fc.record({
    backend: fc.constantFrom(...mix.backends),
    key: fc.oneof(fc.constant(0), fc.nat(30)).map((n) => `mix:${n}`),
    mode: fc.constantFrom(...mix.backends[0]!.traits.modes),
    ttlMs: fc.constantFrom(...mix.ttlsMs),
    queue: fc.boolean(),
    action: fc.constantFrom('release', 'linger', 'renew', 'abandon', 'resend'),
  });
  const attempts = (await fc.sample(attempt, { seed: mix.seed, numRuns: ATTEMPTS })).entries();
  // The server refuses an owner that an earlier mix has abandoned.
  const run = randomUUID();
  const outcomes = new Set<string>();
  const work = async (): Promise<void> => {
    for (const [nth, { backend, action, ...terms }] of attempts) {
      const claim = fixture.claim({
        ...terms,
        owner: `${run}.${nth}`,
        ...(terms.mode === 'permits' && { of: 2 }),
      });
      const abandon = (): Promise<void> => untilDone(() => backend.abandon(claim));
      if (action === 'resend') backend.claim(claim).catch(() => undefined);
      const sent = backend.claim(claim).catch(() => undefined);
      if (nth === ATTEMPTS / 2) mix.cut();
      const result = action === 'abandon' ? undefined : await sent;
      outcomes.add(!result ? 'abandoned' : isGrant(result) ? 'granted' : 'busy');
      if (result && isGrant(result)) {
        if (action === 'renew') await untilDone(() => backend.renew([result]));
        await untilDone(() => backend.release(result, action === 'linger' ? 20 : 0));
      } else if (!result || claim.queue || action === 'resend') await abandon();
      await sent;
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, work));
  return [...outcomes].sort();
}

function untilDone(request: () => Promise<unknown>): Promise<void> {
  return until(async () => (await Promise.allSettled([request()]))[0].status === 'fulfilled', 'a response');
}
