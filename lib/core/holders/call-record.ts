import type { Grant } from '../../spi/lock-backend.js';
import { privateStorage } from '../../common/async/async-storage.js';
import type { LockSource } from './lock-source.js';

/** The members of a `HeldLock` that a call uses. */
export interface CallHold {
  readonly grant: Grant;
  readonly state: 'held' | 'released' | 'lost';
  readonly handedOver: boolean;
  source: LockSource | undefined;
}

/** The limit on the locks of earlier `acquire` calls that a record remembers. */
const MAX_EARLIER = 8;
const NONE: readonly CallHold[] = [];

/**
 * The record of the latest `acquire` call in the current async context. After `await acquire('a')`, it lets a later
 * lock call, such as `acquire('b')`, report that its caller holds `a` while waiting. `using` needs no such record,
 * because its lock is known within its callback. All services share this storage, because each storage in use
 * adds to the cost of entering any async context.
 */
const lastAcquire = privateStorage<CallRecord>();

/**
 * The record of one call: its source, and the locks that its caller keeps while it waits. It serves diagnostics
 * only, and never decides who holds or shares a lock.
 */
export class CallRecord {
  /** The locked calls and boundaries around it, if any. */
  enclosing: { readonly holds: readonly CallHold[] } | undefined;
  /** False for `acquire`, whose holder runs in no lock scope. */
  hasCallback = true;
  private readonly granted: CallHold[] = [];
  /**
   * The locks that the caller already held from `acquire` calls when this call began. After `await acquire('a')`, the
   * record of `acquire('b')` has `a` here. In `Promise.all([acquire('a'), acquire('b')])` it does not: the second call
   * inherits the context of the first, but `a` has not been granted by then.
   */
  private readonly earlier: readonly CallHold[] = lastAcquire.getStore()?.stillHeld() ?? NONE;

  constructor(readonly source: LockSource) {}

  /** Makes the later calls of the calling function see this call's locks as `earlier`. Call it before any `await`. */
  continueInCaller(): void {
    lastAcquire.enterWith(this);
  }

  /** Notes a lock that this call was granted. */
  add(hold: CallHold): void {
    hold.source = this.source;
    this.granted.push(hold);
  }

  /**
   * Returns the locks that the caller keeps while this call waits for `key`. A lease from an earlier `acquire` of that
   * same key is left out, because its holder may only have started this call without awaiting it.
   */
  holdsWhileWaitingFor(key: string): CallHold[] {
    const earlier = this.earlier.filter(({ grant }) => grant.claim.key !== key);
    return [...earlier, ...this.granted, ...(this.enclosing?.holds ?? NONE)].filter(isHeld);
  }

  /** The latest locks of this call and of those before it that are still held, for the next call to inherit. */
  private stillHeld(): readonly CallHold[] {
    const { earlier, granted } = this;
    if (!earlier.some(isHeld) && !granted.some(isHeld)) return NONE;
    return [...earlier, ...granted.slice(-MAX_EARLIER)].filter(isHeld).slice(-MAX_EARLIER);
  }
}

function isHeld({ state, handedOver }: CallHold): boolean {
  return state === 'held' && !handedOver;
}
