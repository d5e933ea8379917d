import type { Operation } from './history.js';

/** An exclusive hold with a known fencing token. */
export interface FencedHold {
  readonly owner: string;
  readonly fence: bigint;
  /** The invocation and return times of the acquisition. */
  readonly inv: number;
  readonly ret: number;
  /** The earliest possible end, by release or expiry. */
  readonly endsAtMs: number;
}

/** Two holds that cannot be linearized. */
export interface FencedViolation {
  readonly before: FencedHold;
  readonly after: FencedHold;
}

/**
 * An exact linearizability check without search. Fencing tokens give the order, so each hold is placed as early as
 * possible and must start before its acquisition returned. Returns the first that cannot.
 */
export function fencedViolation(holds: readonly FencedHold[]): FencedViolation | undefined {
  const inOrder = [...holds].sort((one, other) => (one.fence < other.fence ? -1 : 1));
  let endMs = -Infinity;
  let before: FencedHold | undefined;
  for (const hold of inOrder) {
    const atMs = Math.max(hold.inv, endMs);
    const isTwice = before !== undefined && before.fence === hold.fence;
    if (before && (isTwice || atMs > hold.ret)) return { before, after: hold };
    endMs = Math.max(atMs, hold.endsAtMs);
    before = hold;
  }
  return undefined;
}

/** Extracts the holds of a history. A successful release rules out an earlier expiry. */
export function fencedHolds(history: readonly Operation[]): FencedHold[] {
  const acquisitions = history.filter(({ f, result }) => f === 'acquire' && result === 'ok');
  return acquisitions.map(({ owner, fence = 0n, inv, ret }) => {
    const ends = history.filter((operation) => operation.owner === owner && operation.f !== 'acquire');
    const certain = ends.filter(({ f, result }) => f === 'release' && result === 'ok');
    const possible = ends.filter(({ f, result }) => f === 'expire' || result === 'unknown');
    const decisive = certain.length > 0 ? certain : possible;
    return { owner, fence, inv, ret, endsAtMs: Math.min(...decisive.map((end) => end.inv)) };
  });
}
