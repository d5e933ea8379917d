import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { setImmediate } from '../../common/async/native-scheduling.js';
import type { KeyList } from '../../common/input/key.js';
import type { Clock } from '../../common/time/clock.js';
import type { AcquireResult } from '../acquire/acquire-failure.js';
import { AwaitedResult } from '../context/awaited-result.js';
import { currentScope } from '../context/context.js';
import { awaitingEmitters, currentEmitters } from '../context/emitter.js';
import { emitterStorage } from '../context/scope-storage.js';
import type { LockCall } from '../input/lock-call.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { HeldLock } from '../lease/held-lock.js';
import { HeldLease, type LeaseHost } from '../lease/lease.js';
import { Caller } from './caller.js';
import { leasesOf } from './emitter-locks.js';
import { findRequestScope } from './request-scope.js';

/** The watchers of each lease's end; null once it has ended. */
const endWatchers = new WeakMap<HeldLease, Set<() => void> | null>();

/** Returns a record for the result of a guarded call, if the call may have to be postponed. */
export function resultToWatch(): AwaitedResult | undefined {
  return currentScope() || emitterStorage.getStore() ? new AwaitedResult() : undefined;
}

/**
 * Delays the start of an acquisition, and so of its `wait`, while the code that has started it holds one of its keys.
 *
 * - A nested call starts when it is awaited, or else when the calls around it have ended. It then takes over their lock.
 * - A listener starts when its `emitAsync` is awaited, as a nested call, or else when its emitter has released the key.
 *
 * Create and run it in the caller's async context.
 */
export class Postponement {
  private readonly caller: Caller;
  /** The locks of the calls around the caller, which stay held for it. */
  private readonly kept = new Map<string, HeldLock>();

  constructor(
    private readonly service: object,
    private readonly wanted: KeyList,
    private readonly options: ResolvedLockOptions,
    private readonly call: LockCall,
  ) {
    this.caller = new Caller(service, { ...options, holdUntil: undefined }, call, undefined, []);
  }

  /** Whether the call has to wait. If so, its result is watched from now on. */
  begin(): boolean {
    const { result } = this.call;
    const isBlocked = this.findBlocker() !== undefined;
    if (isBlocked && result) result.isWatched = true;
    return isBlocked || this.mayBecomeNested;
  }

  /** @param limitMs how long a listener with a transaction of its own waits for its emitter before its `wait` begins */
  async run(
    host: LeaseHost,
    clock: Clock,
    limitMs: number,
    acquire: (call: LockCall) => Promise<AcquireResult>,
  ): Promise<AcquireResult> {
    const { caller, kept, options } = this;
    for (const { key } of this.wanted) {
      const hold = caller.callsHolding(key).length > 0 ? caller.sharedHold(key) : undefined;
      hold?.addShare();
      if (hold) kept.set(key, hold);
    }
    // With `holdUntil: 'request'`, a nested call would be refused if its request ended together with its parent.
    const isExtended = kept.size > 0 && options.holdUntil === 'request';
    const endRequest = isExtended ? findRequestScope()?.extend() : undefined;
    try {
      // Its transaction has a pooled connection, which the emitter may need in order to finish.
      const mayDeadlock =
        kept.size === 0 && caller.transactions.length + caller.inferred.candidates.length > 0;
      await this.wait(clock, mayDeadlock ? limitMs : Infinity);
      return await acquire(kept.size > 0 ? { ...this.call, kept } : this.call);
    } finally {
      for (const hold of kept.values()) void new HeldLease(host, [hold])[Symbol.asyncDispose]();
      endRequest?.();
    }
  }

  private async wait(clock: Clock, limitMs: number): Promise<void> {
    const { signal, waitMs } = this.options;
    let isOverdue = false;
    let resume: (() => void) | undefined;
    const wake = (): void => resume?.();
    const woken = (): Promise<void> => new Promise((resolve) => (resume = resolve));
    const expire = (): void => {
      isOverdue = true;
      wake();
    };
    const timer = limitMs === Infinity ? undefined : clock.setTimer(expire, limitMs);
    const results = [this.call.result, ...currentEmitters().map(({ result }) => result)];
    for (const result of results) result?.watchers.add(wake);
    if (signal) onceAborted(signal, wake);
    let blocker = this.findBlocker();
    if (!blocker) {
      // The listener starts before `emitAsync` returns, so its emitter awaits it only a few microtasks later.
      setImmediate(expire);
      while (!isOverdue && this.mayBecomeNested) await woken();
    }
    for (; blocker && !isOverdue && !signal?.aborted; blocker = this.findBlocker()) {
      const watchers = watchersOf(blocker);
      watchers?.add(wake);
      await woken();
      watchers?.delete(wake);
      // A single attempt would find the key busy until the server has confirmed the release.
      if (waitMs === 0 && this.kept.size === 0 && !watchersOf(blocker))
        await blocker.release().catch(() => undefined);
    }
    timer?.clear();
    for (const result of results) result?.watchers.delete(wake);
    if (signal) forgetAbort(signal, wake);
  }

  /** The lease of an enclosing call or an emitter that has to end before the call may start. */
  private findBlocker(): HeldLease | undefined {
    const { service, options, caller } = this;
    const isAwaited = this.call.result?.isAwaited ?? true;
    const emitters = currentEmitters().slice(isAwaited ? awaitingEmitters().length : 0);
    for (const { key } of this.wanted) {
      const parents = caller.callsHolding(key);
      // The subscriber of a locked Observable cannot await its calls, and the source may be waiting for them.
      if (parents.length > 0 && (isAwaited || options.reentrant !== 'serial' || parents[0]?.serial)) continue;
      const blocker = [
        ...parents.map(({ lease }) => lease).filter((lease) => lease.holdsByKey.get(key)?.mode !== 'shared'),
        ...emitters.flatMap((one) => leasesOf(one, service, key)).filter((one) => this.conflicts(one, key)),
      ].find(watchersOf);
      if (blocker) return blocker;
    }
    return undefined;
  }

  /** Whether the server cannot grant the key beside that lease. */
  private conflicts(lease: HeldLease, key: string): boolean {
    const { mode, take, of } = this.options;
    const claim = lease.holdsByKey.get(key)?.grant.claim;
    if (claim?.mode !== mode) return true;
    return mode === 'exclusive' || (mode === 'permits' && claim.take + take > of);
  }

  /** Whether an `emitAsync` may yet be awaited, and the listener would then share a lock or a request with its emitter. */
  private get mayBecomeNested(): boolean {
    const emitters = currentEmitters();
    if (!emitters[awaitingEmitters().length]?.result?.isWatched) return false;
    if (this.options.holdUntil === 'request') return true;
    return this.wanted.some(({ key }) => emitters.some((one) => leasesOf(one, this.service, key).length > 0));
  }
}

/** One listener per lease serves all watchers, because a long call may make any number of nested calls. */
function watchersOf(lease: HeldLease): Set<() => void> | null {
  if (!endWatchers.has(lease)) {
    const watchers = new Set<() => void>();
    endWatchers.set(lease, watchers);
    lease.onEnd(() => {
      endWatchers.set(lease, null);
      for (const watcher of watchers) watcher();
    });
  }
  return endWatchers.get(lease) ?? null;
}
