import type { Lease, LockOptions } from 'nestjs-interlock';
import { BoundedMap } from '../bounded-map.js';
import type { Report } from '../report.js';

/** The manual allows clocks to differ in speed by 1%. Servers round their times too. */
const CLOCK_RATE = 0.98;
const ROUNDING_MS = 20;

/** One caller's hold on one key. */
export interface Hold {
  readonly caller: string;
  readonly key: string;
  readonly fence: bigint;
  readonly lease: Pick<Lease, 'held' | 'expiresInMs'>;
  readonly options: Pick<LockOptions, 'mode' | 'permits' | 'take'> & { readonly minHold?: number };
  /** The earliest time at which the server can have granted it. */
  readonly grantedAtMs: number;
}

interface KeyState {
  readonly holds: Set<Hold>;
  highestFence: bigint;
  exclusiveFence: bigint;
  busyUntilMs: number;
}

function isExclusive({ options }: Hold): boolean {
  return options.permits === undefined && options.mode !== 'shared';
}

/** Checks exclusion, permits, fencing tokens and `minHold`. Only holders that consider their lease valid count. */
export class LockOracle {
  private readonly keys = new BoundedMap<KeyState>();

  constructor(private readonly report: Report) {}

  enter(hold: Hold): void {
    const { caller, key, fence, lease } = hold;
    this.report.note(
      key,
      `${caller} acquired it, token ${fence}, valid for ${Math.round(lease.expiresInMs)} ms`,
    );
    const state = this.keys.get(key) ?? {
      holds: new Set(),
      highestFence: -1n,
      exclusiveFence: -1n,
      busyUntilMs: 0,
    };
    this.keys.set(key, state);
    state.holds.add(hold);
    if (!lease.held) return;
    this.checkExclusion(hold, state);
    this.checkFence(hold, state);
    const earlyMs = Math.round(state.busyUntilMs - this.report.now());
    if (earlyMs > 0) this.report.violate('min-hold', key, `was granted to ${caller} ${earlyMs} ms early`);
  }

  /** Call it just before the release. Returns until when the key must stay busy. */
  leave(hold: Hold): number {
    const { caller, key, lease, options, grantedAtMs } = hold;
    this.report.note(key, `${caller} ends its work, held ${lease.held}`);
    const state = this.keys.get(key);
    state?.holds.delete(hold);
    if (!state || !options.minHold || !lease.held) return 0;
    return (state.busyUntilMs = grantedAtMs + options.minHold * CLOCK_RATE - ROUNDING_MS);
  }

  private checkExclusion({ key, options }: Hold, { holds }: KeyState): void {
    const valid = [...holds].filter(({ lease }) => lease.held);
    if (valid.length < 2) return;
    const detail = `is held by ${valid.map(({ caller }) => caller).join(' and ')}`;
    const taken = valid.reduce((sum, hold) => sum + (hold.options.take ?? 1), 0);
    if (valid.some(isExclusive)) this.report.violate('two-holders', key, detail);
    else if (taken > (options.permits ?? Infinity))
      this.report.violate('permits', key, `${detail}, with ${taken}`);
  }

  /** Holders that share a key may receive their grants in any order, so only an exclusive one orders the tokens. */
  private checkFence(hold: Hold, state: KeyState): void {
    const { caller, key, fence } = hold;
    const floor = isExclusive(hold) ? state.highestFence : state.exclusiveFence;
    if (fence <= floor) this.report.violate('fencing-token', key, `gave ${caller} ${fence} after ${floor}`);
    if (fence > state.highestFence) state.highestFence = fence;
    if (fence > state.exclusiveFence && isExclusive(hold)) state.exclusiveFence = fence;
  }
}
