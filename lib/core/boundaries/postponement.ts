import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { setImmediate } from '../../common/async/native-scheduling.js';
import type { KeyList } from '../../common/input/key.js';
import type { AcquireResult } from '../acquire/acquire-failure.js';
import { AwaitedResult } from '../context/awaited-result.js';
import { currentScope, holdInScope } from '../context/context.js';
import { awaitingEmitters, currentEmitters } from '../context/emitter.js';
import { emitterStorage } from '../context/scope-storage.js';
import type { LockCall } from '../input/lock-call.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { HeldLock } from '../lease/held-lock.js';
import { HeldLease } from '../lease/lease.js';
import type { PassContext } from './acquire-pass.js';
import { Caller } from './caller.js';
import { leasesOf } from './emitter-locks.js';
import { offerScope } from './request-fallback.js';
import { enclosingRequestScopes, findRequestScope } from './request-scope.js';

/** The watchers of each lease's end; null once it has ended. */
const endWatchers = new WeakMap<HeldLease, Set<() => void> | null>();

/** For the lease of a postponed call, its delay and that of the calls which led to it. */
const delays = new WeakMap<HeldLease, number>();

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
  /** Whether a lease has to end before the call may start. Set by `begin`. */
  isBlocked = false;
  private readonly caller: Caller;
  private kept: HeldLock | undefined;
  private totalDelayMs = 0;
  /** Set once the call is announced. Takes its lease when that has ended. */
  private endAnnouncement: ((lease: HeldLease | undefined) => void) | undefined;

  constructor(
    private readonly context: PassContext,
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
    this.isBlocked = this.blockers().length > 0;
    if (this.isBlocked && result) result.isWatched = true;
    return this.isBlocked || this.mayBecomeNested;
  }

  async run(acquire: (call: LockCall) => Promise<AcquireResult>): Promise<AcquireResult> {
    const { caller, context } = this;
    const kept = (this.kept = this.lockToKeep());
    kept?.addShare();
    const endRequest = this.options.holdUntil === 'request' ? extendRequest() : undefined;
    let result: AcquireResult | undefined;
    try {
      // Its transaction has a pooled connection, which the emitter may need in order to finish.
      const hasTransaction = caller.transactions.length + caller.inferred.candidates.length > 0;
      const isNested = this.wanted.some(({ key }) => caller.callsHolding(key).length > 0);
      const ended = await this.wait(hasTransaction && !isNested);
      // A single attempt would find the key busy until the server has confirmed the release.
      const needsServer = !kept || this.wanted.length > 1;
      if (this.options.waitMs === 0 && needsServer) await ended?.release().catch(() => undefined);
      result = await acquire({ ...this.call, kept, wasPostponed: ended !== undefined });
      if (ended && result instanceof HeldLease) {
        offerScope(result);
        delays.set(result, this.totalDelayMs);
      }
      return result;
    } finally {
      if (kept) void new HeldLease(context.acquirer.held, [kept])[Symbol.asyncDispose]();
      endRequest?.();
      const lease = result instanceof HeldLease ? result : undefined;
      if (lease) lease.onEnd(() => this.endAnnouncement?.(lease));
      else this.endAnnouncement?.(undefined);
    }
  }

  /**
   * Without its delay, the call might have ended before its holder, so that the next single attempt found the key free.
   * Such an attempt therefore waits for the call, for at most that delay. Call before the holder's own caller resumes.
   */
  private announce(delayMs: number, holder: HeldLease): void {
    const { context, service, call, options, kept } = this;
    if ((kept ?? options).mode !== 'exclusive' || call.record?.hasCallback === false) return;
    if (this.endAnnouncement || this.blockers().length > 0) return;
    const inheritedMs = delays.get(holder) ?? 0;
    this.totalDelayMs = inheritedMs + delayMs;
    const { promise, resolve } = Promise.withResolvers<HeldLease | undefined>();
    this.endAnnouncement = resolve;
    const released = promise.then((lease) => lease?.release());
    for (const { key } of this.wanted)
      context.acquirer.announceRelease(key, {
        released,
        limitMs: (waitedMs) => delayMs + Math.max(0, inheritedMs - waitedMs),
        awaitsCaller: () =>
          holdInScope(service, key) !== undefined ||
          currentEmitters().some((one) => leasesOf(one, service, key).length > 0),
      });
  }

  /**
   * The lock that a nested call takes over. Keeping it must block nobody for whom the call waits, so all of these must
   * hold it anyway, and it must be the first in the order of keys. A lock that is not renewed could expire under the call.
   */
  private lockToKeep(): HeldLock | undefined {
    const [{ key }] = this.wanted;
    const hold = this.caller.callsHolding(key).length > 0 ? this.caller.sharedHold(key) : undefined;
    return hold?.renews && this.blockers().every(({ holdsByKey }) => holdsByKey.get(key) === hold)
      ? hold
      : undefined;
  }

  /**
   * Resolves with the last lease that has ended during the wait.
   *
   * @param isLimited whether the wait ends after the module's TTL, instead of being reported
   */
  private async wait(isLimited: boolean): Promise<HeldLease | undefined> {
    const { settings, warnings } = this.context;
    const { signal } = this.options;
    let isOverdue = false;
    const mayWait = (): boolean => !isOverdue && !signal?.aborted;
    let resume: (() => void) | undefined;
    const wake = (): void => resume?.();
    const woken = (): Promise<void> =>
      new Promise((resolve) => {
        resume = resolve;
      });
    const expire = (): void => {
      isOverdue = true;
      wake();
    };
    const report = (): void => warnings.longLocalWait(this.wanted[0].name, settings.ttlMs, this.call);
    const timer = settings.clock.setTimer(isLimited ? expire : report, settings.ttlMs, !isLimited);
    const results = [this.call.result, ...currentEmitters().map(({ result }) => result)];
    for (const result of results) result?.watchers.add(wake);
    if (signal) onceAborted(signal, wake);
    const startMs = settings.clock.now();
    const onEnd = (): void => {
      if (blocker) this.announce(settings.clock.now() - startMs, blocker);
      wake();
    };
    let ended: HeldLease | undefined;
    let [blocker] = this.blockers();
    if (!blocker) {
      // The listener starts before `emitAsync` returns, so its emitter awaits it only a few microtasks later.
      setImmediate(expire);
      while (mayWait() && this.mayBecomeNested) await woken();
    }
    for (; blocker && mayWait(); [blocker] = this.blockers()) {
      const watchers = watchersOf(blocker);
      watchers?.add(onEnd);
      await woken();
      watchers?.delete(onEnd);
      if (!watchersOf(blocker)) ended = blocker;
    }
    timer.clear();
    for (const result of results) result?.watchers.delete(wake);
    if (signal) forgetAbort(signal, wake);
    return ended;
  }

  /** The leases of the enclosing calls and the emitters that have to end before the call may start. */
  private blockers(): HeldLease[] {
    const { service, options, caller } = this;
    // Such a listener asks to be refused while its emitter has the key, for example to stop a recursion.
    if (options.reentrant === false && options.waitMs === 0) return [];
    const isAwaited = this.call.result?.isAwaited ?? true;
    const emitters = currentEmitters().slice(isAwaited ? awaitingEmitters().length : 0);
    return this.wanted.flatMap(({ key }) => {
      const parents = caller.callsHolding(key);
      // The subscriber of a locked Observable cannot await its calls, and the source may be waiting for them.
      if (parents.length > 0 && (isAwaited || options.reentrant !== 'serial' || parents[0]?.serial))
        return [];
      return [
        ...parents.map(({ lease }) => lease).filter((lease) => lease.holdsByKey.get(key)?.mode !== 'shared'),
        ...emitters.flatMap((one) => leasesOf(one, service, key)).filter((one) => this.conflicts(one, key)),
      ].filter(watchersOf);
    });
  }

  /** Whether the server cannot grant the key beside that lease. */
  private conflicts(lease: HeldLease, key: string): boolean {
    const { mode, take, of } = this.options;
    const claim = lease.holdsByKey.get(key)?.grant.claim;
    if (claim?.mode !== mode) return true;
    return mode === 'exclusive' || (mode === 'permits' && claim.take + take > of);
  }

  /** Whether an `emitAsync` may yet be awaited, so that it is open whether the listener shares its emitter's locks. */
  private get mayBecomeNested(): boolean {
    return currentEmitters()[awaitingEmitters().length]?.result !== undefined;
  }
}

/** Keeps the caller's own request open, because it may end together with the code for which the call waits. */
function extendRequest(): (() => void) | undefined {
  for (const scope of enclosingRequestScopes()) scope.activate();
  return findRequestScope()?.extend();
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
