import { BackendError } from '../../spi/backend-error.js';
import type { LockBackend, LockMode } from '../../spi/lock-backend.js';
import { LockConfigurationError, LockError } from '../../common/errors/errors.js';
import { KeyResolver, type Keys, type KeyList } from '../../common/input/key.js';
import { unlessAborted, withAnySignal } from '../../common/async/abort.js';
import { currentScope, limitedLeases } from '../context/context.js';
import { enclosingTimeLimit } from '../holders/time-limit.js';
import { HeldLease, internalSignalOf } from '../lease/lease.js';
import { remainingWaitMs, type ResolvedLockOptions } from '../input/options.js';
import { outcomeOf } from '../backend-calls/outcome.js';
import type { AcquireResult } from './acquire-failure.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { LockTracer } from '../telemetry/tracer.js';
import type { Acquirer } from './acquirer.js';
import type { LeaseSharing } from '../boundaries/lease-sharing.js';
import { findRequestScope } from '../boundaries/request-scope.js';
import { fallbackScope } from '../boundaries/request-fallback.js';
import { unscopedManualTransactions } from '../boundaries/manual-transaction.js';
import { emitterStorage, hasEnclosingWork } from '../context/scope-storage.js';
import type { InputWarnings } from '../input/input-warnings.js';
import { mayBeFlawed } from '../input/key-flaws.js';
import { siteOf, type LockCall } from '../input/lock-call.js';
import type { Refused } from './verdict.js';

/**
 * Validates every acquisition, and passes it to the acquirer. Most calls go there directly. The others first take these
 * steps, as far as they apply:
 *
 * 1. `postpone` delays a nested call or a listener while the code that has started it still works under its key.
 * 2. `applyLimits` ties the call to the time limit, leadership term or request around it.
 * 3. `shareOrAcquire` reuses the locks that the caller already holds. A call during startup first takes `awaitStart`.
 */
export class AcquirePipeline {
  tracer: LockTracer | undefined;
  /** Called for each acquisition that could delay the application's startup, so not for a leadership or the like. */
  onAcquire: ((keys: Keys, result: Promise<unknown>) => void) | undefined;
  private readonly keyResolver: KeyResolver;

  /**
   * @param start resolves when the backend is ready. If the server was unreachable at startup, it waits up to `waitMs`
   *   for it.
   */
  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly acquirer: Acquirer,
    private readonly start: (waitMs: number) => Promise<void>,
    private readonly sharing: LeaseSharing,
    private readonly input: InputWarnings,
  ) {
    this.keyResolver = new KeyResolver(settings.prefix);
  }

  /** Acquires all keys in their global order, or none. Throws for invalid arguments, never for a busy key. */
  acquire(keys: Keys, options: ResolvedLockOptions, call: LockCall): Promise<AcquireResult> {
    if (typeof keys !== 'string' || mayBeFlawed(keys)) this.warnOfFlawedKeys(keys, options, call);
    const wanted = this.keyResolver.resolve(keys, call.namespace);
    // Every backend has exclusive locks.
    if (options.mode !== 'exclusive' || options.localHandoffMs > 0) assertSupported(this.backend, options);
    // `hasContext` says whether the call may be inside a lock, request, listener, job or transaction. Other calls skip
    // the steps, so it must be true for every call that one of them could affect.
    const hasContext =
      hasEnclosingWork() || options.holdUntil === 'request' || unscopedManualTransactions().length > 0;
    let result: Promise<AcquireResult> | undefined;
    if (!hasContext && !this.tracer && this.isReady(options))
      result = this.acquirer.acquire(wanted, options, call);
    else if (call.result || emitterStorage.getStore() || currentScope())
      result = this.acquireNested(wanted, options, call);
    result ??= this.applyLimits(wanted, options, call);
    if (!call.lasting) this.onAcquire?.(keys, result);
    return result;
  }

  /** For a call inside a locked call or a listener. */
  private acquireNested(
    wanted: KeyList,
    options: ResolvedLockOptions,
    call: LockCall,
  ): Promise<AcquireResult> {
    const start = (started: LockCall): Promise<AcquireResult> => this.applyLimits(wanted, options, started);
    const acquire = (): Promise<AcquireResult> =>
      this.sharing.postpone(wanted, options, call, start) ?? start(call);
    const request = fallbackScope(options.holdUntil === 'request');
    return request ? request.enter(acquire) : acquire();
  }

  private isReady({ signal }: ResolvedLockOptions): boolean {
    return this.acquirer.isOpen && !signal?.aborted;
  }

  private warnOfFlawedKeys(keys: Keys, { pattern }: ResolvedLockOptions, call: LockCall): void {
    this.input.checkLockKeys(keys, pattern, () => {
      call.record?.source.captureCaller();
      return siteOf(call);
    });
  }

  /**
   * Ties the acquisition to the work around it. Inside a leadership term or an `atMost` limit, both the wait and the new
   * lease abort when that term or limit ends. If the enclosing request is abandoned, only the wait is cancelled.
   */
  private applyLimits(wanted: KeyList, options: ResolvedLockOptions, call: LockCall): Promise<AcquireResult> {
    const enclosing = limitedLeases();
    if (call.record) call.record.source.timeLimit ??= enclosingTimeLimit(enclosing);
    const signals = enclosing.map(internalSignalOf);
    const abandoned = call.lasting ? undefined : findRequestScope()?.signal;
    if (abandoned) signals.push(abandoned);
    if (signals.length === 0) return this.shareOrAcquire(wanted, options, call);
    // Limits that have already ended are ignored, so that cleanup code can still lock.
    const ends = signals.filter(({ aborted }) => !aborted);
    return withAnySignal([options.signal, ...ends], async (signal) => {
      const result = await this.shareOrAcquire(wanted, { ...options, signal }, call);
      if (result instanceof HeldLease) result.endWith(enclosing);
      return result;
    });
  }

  /** Passes the call on to `LeaseSharing`, inside the tracer's span if there is a tracer. */
  private shareOrAcquire(
    wanted: KeyList,
    options: ResolvedLockOptions,
    call: LockCall,
  ): Promise<AcquireResult> {
    const { tracer, backend, sharing } = this;
    const next = (): Promise<AcquireResult> =>
      this.isReady(options)
        ? sharing.shareOrAcquire(wanted, options, call)
        : this.awaitStart(wanted, options, call);
    if (!tracer) return next();
    // The span names a server only if all keys share it.
    const [server, ...others] = new Set(wanted.map(({ key }) => backend.serverOf?.(key)));
    const subject = { mode: options.mode, pattern: options.pattern, call: call.record };
    return tracer.acquiring(wanted, subject, next, others.length === 0 ? server : undefined);
  }

  /** Waits for the backend to start, and then acquires the keys. The time spent here counts towards `wait`. */
  private async awaitStart(
    wanted: KeyList,
    options: ResolvedLockOptions,
    call: LockCall,
  ): Promise<AcquireResult> {
    const { clock, callTimeoutMs } = this.settings;
    const { signal, waitMs } = options;
    const { failsFast } = call;
    const [{ name }] = wanted;
    if (signal?.aborted) return { name, waitedMs: 0, verdict: { kind: 'aborted', reason: signal.reason } };
    const startMs = clock.now();
    const limitMs = waitMs === 0 ? callTimeoutMs : waitMs;
    const fail = (verdict: Refused): Promise<AcquireResult> =>
      this.acquirer.fail([], { name, waitedMs: clock.now() - startMs, verdict }, options);
    // A call without a signal gets a dummy one. Otherwise it would resume one microtask sooner than the calls that have
    // one, and overtake those that came before it.
    const outcome = await unlessAborted(
      signal ?? new AbortController().signal,
      outcomeOf(clock, limitMs, () => this.start(failsFast ? 0 : waitMs)),
    );
    if (outcome === undefined) return fail({ kind: 'aborted', reason: signal?.reason as unknown });
    if (outcome.ok) {
      const leftMs = remainingWaitMs(clock, startMs, options);
      return this.sharing.shareOrAcquire(wanted, { ...options, waitMs: leftMs }, call);
    }
    const isExplained = outcome.error instanceof LockError;
    const error = isExplained
      ? outcome.error
      : new Error(`the lock service has not started within ${limitMs} ms`);
    const failure = await fail({ kind: 'unavailable', certainty: 'denied', error });
    // A startup error that explains itself is thrown as it is. The exception is an outage for a caller with its own
    // fallback, such as `onUnavailable`, which needs the failure as a result.
    if (isExplained && !(failsFast && error.cause instanceof BackendError)) throw error;
    return failure;
  }
}

/** @throws LockConfigurationError if the backend lacks the mode, or cannot reserve fencing tokens for `localHandoff` */
export function assertSupported(
  { reserve, traits: { name, modes, whyNoOthers = '' } }: LockBackend,
  { mode, localHandoffMs }: { readonly mode?: LockMode; readonly localHandoffMs: number },
): void {
  if (mode && !modes.includes(mode))
    throw new LockConfigurationError(
      `The backend "${name}" has no ${mode} locks, only ${modes.join(', ')}; use one of these, or another backend. ${whyNoOthers}`.trimEnd(),
    );
  if (localHandoffMs > 0 && !reserve)
    throw new LockConfigurationError(
      `The backend "${name}" cannot reserve fencing tokens, so it does not support localHandoff (${localHandoffMs} ms); remove the option.`,
    );
}
