import type { Clock } from '../../common/time/clock.js';
import type { LockSource } from './lock-source.js';

/** Capturing a stack takes about 6 µs, a tenth of an uncontended lock on a local Redis. */
const BURST = 1_000;
const CAPTURES_PER_MS = 0.2;
const MAX_FAMILIES = 200;

/** Keys with the same beginning, which the same few call sites acquire. */
interface KeyFamily {
  /** A token bucket. */
  captures: number;
  atMs: number;
  latest: LockSource | undefined;
}

/**
 * Records the call site of every acquisition, except those of a key family that is acquired hundreds of times per second.
 * Such a call refers to the family's latest sample instead, and a hot family does not affect the others.
 */
export class CallSiteSampler {
  private readonly families = new Map<string, KeyFamily>();

  constructor(private readonly clock: Clock) {}

  /** Call it from the entry point, after the claim has been sent, so that it overlaps the round trip. */
  record(source: LockSource, keys: unknown): void {
    const nowMs = this.clock.now();
    const family = this.familyOf(Array.isArray(keys) ? keys[0] : keys, nowMs);
    family.captures = Math.min(BURST, family.captures + (nowMs - family.atMs) * CAPTURES_PER_MS);
    family.atMs = nowMs;
    if (family.captures < 1) return source.guessFrom(family.latest);
    family.captures--;
    source.captureCaller();
    family.latest = source;
  }

  private familyOf(key: unknown, nowMs: number): KeyFamily {
    const { families } = this;
    const beginning = typeof key === 'string' ? (/^[^:\d]{0,12}/.exec(key)?.[0] ?? '') : '';
    const known = families.get(beginning);
    if (known) return known;
    if (families.size >= MAX_FAMILIES) families.clear();
    const family = { captures: BURST, atMs: nowMs, latest: undefined };
    families.set(beginning, family);
    return family;
  }
}
