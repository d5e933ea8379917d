import type { StoreAccess } from '../shop/seat-store.js';

/** One lock acquisition by one replica. */
export interface Acquisition {
  readonly replica: string;
  readonly seatId: string;
  readonly fence: bigint;
  readonly waitedMs: number;
}

/**
 * Counts lock handoffs and measures their latency, from one holder's last store access to the next holder's
 * first. The store takes the timestamps, so the latency does not depend on the replicas' clocks.
 */
export function handoffsOf(
  acquisitions: readonly Acquisition[],
  accesses: readonly StoreAccess[],
): { readonly count: number; readonly crossReplica: number; readonly gapsMs: readonly number[] } {
  const first = new Map<string, StoreAccess>();
  const last = new Map<string, StoreAccess>();
  for (const access of accesses) {
    if (!first.has(nameOf(access))) first.set(nameOf(access), access);
    last.set(nameOf(access), access);
  }
  const gapsMs: number[] = [];
  let count = 0;
  let crossReplica = 0;

  // Fencing tokens give the acquisition order, regardless of clock skew.
  const ordered = acquisitions.toSorted(
    (a, b) => a.seatId.localeCompare(b.seatId) || Number(a.fence - b.fence),
  );
  for (const [index, acquisition] of ordered.entries()) {
    const before = ordered[index - 1];
    if (before?.seatId !== acquisition.seatId) continue;
    count++;
    if (before.replica !== acquisition.replica) crossReplica++;
    const left = last.get(nameOf(before));
    const entered = first.get(nameOf(acquisition));
    if (!left || !entered) continue;
    const gapMs = entered.atMs - left.atMs;
    // Skip gaps that include a payment or during which no caller was waiting.
    if (left.sold && acquisition.waitedMs > gapMs) gapsMs.push(gapMs);
  }
  return { count, crossReplica, gapsMs };
}

const nameOf = ({ seatId, fence }: Acquisition | StoreAccess): string => `${seatId} ${fence}`;
