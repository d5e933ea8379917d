/** The parts of a health check that touch the acquisition path. */
import type { NodeHealth } from '../../spi/lock-backend.js';
import { errorOf } from '../acquire/acquire-failure.js';
import type { AcquirePipeline } from '../acquire/acquire-pipeline.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { HeldLease } from '../lease/lease.js';
import type { RequestLimiters } from '../backend-calls/request-limiters.js';

/** Bounds how long a health probe's lock survives a lost release. */
const PROBE_TTL_MS = 10_000;

/**
 * Probes the normal acquisition path with a private key. A lock left by an earlier probe also shows that
 * the server grants locks.
 */
export async function probeLock(
  pipeline: AcquirePipeline,
  key: string,
  defaults: ResolvedLockOptions,
): Promise<void> {
  const options = {
    ...defaults,
    // A backend may reject a TTL above the default one.
    ttlMs: Math.min(PROBE_TTL_MS, defaults.ttlMs),
    waitMs: 0,
    reentrant: false,
    holdUntil: 'return',
    pattern: 'health',
  } as const;
  const result = await pipeline.acquire(key, options, {});
  if (result instanceof HeldLease) await result.release();
  else if (result.verdict.kind !== 'busy') throw errorOf(result);
}

/** Notifies the limiters if a check has found no node up. */
export function reportOutage(nodes: readonly NodeHealth[], limiters: RequestLimiters, prefix: string): void {
  const [first] = nodes;
  if (!first || nodes.some(({ state }) => state === 'up')) return;
  const error = new Error(`a health check has found the lock server down: ${first.error ?? first.node}`);
  limiters.noteOutage(error, `${prefix}:health`);
}
