import type { KeyNamespace } from '../../common/input/key.js';
import type { AwaitedResult } from '../context/awaited-result.js';
import type { CallRecord } from '../holders/call-record.js';

/** The facts about one call that are not options of the user. It is passed beside the options, which many calls share. */
export interface LockCall {
  /** The decorated method, for warnings. */
  readonly site?: string;
  /** Absent for locks that are not reported to other instances, such as leaderships. */
  readonly record?: CallRecord;
  /** Set for a guarded call inside a lock or listener. Any other call counts as awaited. */
  readonly result?: AwaitedResult | undefined;
  /** A `HeldLock` of the calls around it, which it may share even after those calls have ended. */
  readonly kept?: object | undefined;
  /** Whether it has waited for the end of the holder that started it. It is then itself an announced release. */
  readonly wasPostponed?: boolean;
  /** Whether the caller gets no error if a single attempt finds the key busy, so that it is not counted as a timeout. */
  readonly expectsBusy?: boolean;
  /** Whether the method has an `onBusy`, so that a single attempt makes no lock stuck. */
  readonly hasOnBusy?: boolean | undefined;
  /** Whether a failed request or a known outage ends the wait, instead of being retried. */
  readonly failsFast?: boolean;
  /** Whether it is one attempt for a key ahead of its turn. The call waits for the key later if the attempt fails. */
  readonly isSpeculative?: boolean;
  /** Called when the server has queued the request. */
  readonly onQueued?: (() => void) | undefined;
  /** Keeps the key of a feature apart from the locks of the same name. */
  readonly namespace?: KeyNamespace;
  /** Set if the lock outlives the code that acquires it. It is then neither shared nor retained. */
  readonly lasting?: LastingLease;
}

/** The settings of a lease that is meant to be held for long, such as a leadership. It must not use `localHandoff`. */
export interface LastingLease {
  /** Replaces the service's identity in the owner ID. At most 93 characters that are valid in an owner ID. */
  readonly identity?: string | undefined;
  /** One upper-case letter that ends the owner ID. */
  readonly ownerSuffix?: string | undefined;
  /** The renewal interval, if shorter than a third of the TTL. */
  readonly renewEveryMs?: number | undefined;
  /** See `Claim.keyAgeMs`. */
  readonly keyAgeMs?: number | undefined;
  /** See `Claim.standby`. */
  readonly standby?: boolean | undefined;
}

/** The decorated method, or the code that called the lock service. Slow: call it only to report a problem. */
export function siteOf({ site, record }: LockCall): string {
  return site ?? record?.source.frame ?? 'unknown call site';
}
