import { executionAsyncResource } from 'node:async_hooks';
import type { Grant } from '../../spi/lock-backend.js';
import { privateStorage } from '../../common/async-storage.js';
import { enterStore } from '../../common/enter-store.js';
import type { LockSource } from './lock-source.js';

/** The members of a `HeldLock` that a call uses. */
export interface CallHold {
  readonly grant: Grant;
  readonly state: 'held' | 'released' | 'lost';
  readonly handedOver: boolean;
  source: LockSource | undefined;
}

const MAX_EARLIER = 8;
const NONE: readonly CallHold[] = [];

/**
 * Carries an `acquire` call to the rest of its caller, because its lease has no callback that could. A later call in
 * that context then shows what the holder waits for. One serves all services, because before Node.js 24 each storage in
 * use adds to the cost of every promise.
 */
const lastAcquire = privateStorage<CallRecord>('acquire-chain');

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
   * From `acquire` calls that had completed when this one began. Calls that start together, as in `Promise.all`, also
   * inherit each other's context, but nothing has been granted by then.
   */
  private readonly earlier: readonly CallHold[] = lastAcquire.getStore()?.stillHeld() ?? NONE;

  constructor(readonly source: LockSource) {}

  /** Makes the rest of the calling function count as the holder. Call before any `await`. */
  continueInCaller(): void {
    this.hasCallback = false;
    // A promise has no later callbacks that could inherit the call.
    if (executionAsyncResource() instanceof Promise) lastAcquire.enterWith(this);
    else enterStore(lastAcquire, this);
  }

  add(hold: CallHold): void {
    hold.source = this.source;
    this.granted.push(hold);
  }

  /**
   * The locks that stay held while it waits for `key`. A lease from `acquire` on that same key is left out, because
   * its holder may only have started this call without awaiting it.
   */
  holdsWhileWaitingFor(key: string): CallHold[] {
    const earlier = this.earlier.filter(({ grant }) => grant.claim.key !== key);
    return [...earlier, ...this.granted, ...(this.enclosing?.holds ?? NONE)].filter(isHeld);
  }

  private stillHeld(): readonly CallHold[] {
    const { earlier, granted } = this;
    if (!earlier.some(isHeld) && !granted.some(isHeld)) return NONE;
    return [...earlier, ...granted.slice(-MAX_EARLIER)].filter(isHeld).slice(-MAX_EARLIER);
  }
}

function isHeld({ state, handedOver }: CallHold): boolean {
  return state === 'held' && !handedOver;
}
