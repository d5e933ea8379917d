import type { Share } from './share.js';

/** A lock operation. `expire` is performed by the server and may never happen. */
export type Verb = 'acquire' | 'release' | 'expire';

/** The outcome as seen by the caller. */
export type Result = 'ok' | 'failed' | 'unknown';

/** One operation of a history. Times are of one clock, and exact. */
export interface Operation {
  readonly f: Verb;
  readonly owner: string;
  readonly result: Result;
  /** The invocation time; for `expire`, the earliest possible time. */
  readonly inv: number;
  /** When it returned. */
  readonly ret: number;
  readonly fence?: bigint;
  /** Default: exclusive. */
  readonly share?: Share;
}

/** An operation that took effect or may have. */
export interface Event extends Operation {
  readonly isOptional: boolean;
}

/** Drops failed operations. Expiries and unknown outcomes may take effect at any later time, or never. */
export function eventsOf(history: readonly Operation[]): Event[] {
  const events: Event[] = [];
  for (const operation of history) {
    if (operation.result === 'failed') continue;
    const isOptional = operation.f === 'expire' || operation.result === 'unknown';
    events.push({ ...operation, isOptional, ret: isOptional ? Infinity : operation.ret });
  }
  return events;
}

/** The possible expiry of a lease: no earlier than one TTL after its last successful renewal was sent. */
export function expiryOf(owner: string, lastRenewalSentMs: number, ttlMs: number): Operation {
  return { f: 'expire', owner, result: 'unknown', inv: lastRenewalSentMs + ttlMs, ret: Infinity };
}
