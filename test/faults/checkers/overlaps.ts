import { areCompatible, type Share } from './share.js';

/**
 * An interval in which a client believed that it held a key: from the return of the acquisition until the release call,
 * the loss notification, the local deadline or the client's crash, whichever came first.
 */
export interface PerceivedHold {
  readonly key: string;
  readonly who: string;
  readonly fence: bigint;
  /** Set if it continues the grant with this token, through reentrancy or a handle. Equal tokens alone excuse nothing. */
  readonly sharesGrant?: boolean;
  readonly share: Share;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A violation of mutual exclusion. */
export interface Overlap {
  readonly key: string;
  readonly who: readonly string[];
  readonly atMs: number;
  readonly us: number;
}

/** The longest overlap, if any. */
export function worstOverlap(holds: readonly PerceivedHold[]): Overlap | undefined {
  return overlapsOf(holds)[0];
}

/** All overlaps, longest first. */
export function overlapsOf(holds: readonly PerceivedHold[]): Overlap[] {
  const found: Overlap[] = [];
  for (const ofOneKey of inOrder(holds.filter(({ fromMs, untilMs }) => fromMs < untilMs)))
    found.push(...overlaps(ofOneKey));
  return found.sort((one, other) => other.us - one.us);
}

/** Describes each acquisition whose fencing token did not exceed that of an earlier one. */
export function fenceRegressions(holds: readonly PerceivedHold[]): string[] {
  const found: string[] = [];
  for (const ofOneKey of inOrder(holds)) {
    let newest: PerceivedHold | undefined;
    for (const hold of ofOneKey) {
      const { key, fence, share, sharesGrant } = hold;
      // Concurrent holders may receive their grants in any order.
      const together = newest?.share.mode === share.mode && share.mode !== 'exclusive';
      if (newest && !together && (fence < newest.fence || (fence === newest.fence && !sharesGrant)))
        found.push(`${key}: fence ${fence} after ${newest.fence}`);
      if (!newest || fence > newest.fence) newest = hold;
    }
  }
  return found;
}

/** Groups by key and sorts by start time. */
function inOrder(holds: readonly PerceivedHold[]): PerceivedHold[][] {
  const keys = new Map<string, PerceivedHold[]>();
  for (const hold of holds) {
    const others = keys.get(hold.key);
    if (others) others.push(hold);
    else keys.set(hold.key, [hold]);
  }
  return [...keys.values()].map((ofOneKey) => ofOneKey.sort((one, other) => one.fromMs - other.fromMs));
}

function* overlaps(holds: readonly PerceivedHold[]): Generator<Overlap> {
  let present: PerceivedHold[] = [];
  for (const hold of holds) {
    present = present.filter(({ untilMs }) => untilMs > hold.fromMs);
    const others = onePerGrant(present.filter((other) => !isSameGrant(other, hold)));
    if (!areCompatible([hold, ...others].map(({ share }) => share))) {
      yield {
        key: hold.key,
        who: [...others, hold].map(({ who, fence }) => `${who} (fence ${fence})`),
        atMs: hold.fromMs,
        us: Math.round((endOfConflict(hold, others) - hold.fromMs) * 1_000),
      };
    }
    present.push(hold);
  }
}

/** The time at which enough of the other holders have left. */
function endOfConflict(hold: PerceivedHold, others: readonly PerceivedHold[]): number {
  const leaving = [...others].sort((one, other) => one.untilMs - other.untilMs);
  for (let gone = 1; gone <= leaving.length; gone++) {
    const left = [hold, ...leaving.slice(gone)].map(({ share }) => share);
    if (areCompatible(left)) return Math.min(hold.untilMs, leaving[gone - 1]?.untilMs ?? hold.untilMs);
  }
  return hold.untilMs;
}

function isSameGrant(one: PerceivedHold, other: PerceivedHold): boolean {
  return one.fence === other.fence && Boolean(one.sharesGrant || other.sharesGrant);
}

/** Keeps the hold of each grant that ends last. */
function onePerGrant(holds: readonly PerceivedHold[]): PerceivedHold[] {
  const kept: PerceivedHold[] = [];
  for (const hold of holds.toSorted((one, other) => other.untilMs - one.untilMs))
    if (!kept.some((other) => isSameGrant(other, hold))) kept.push(hold);
  return kept;
}
