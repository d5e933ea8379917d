import { BackendError } from '../../spi/backend-error.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { LockConfigurationError, LockError } from '../../common/errors.js';
import { KeyResolver, type Keys, type KeyList } from '../../common/key.js';
import { CombinedSignal, unlessAborted } from '../../common/abort.js';
import { limitedLeases } from '../context/context.js';
import { enclosingTimeLimit } from '../holders/time-limit.js';
import { HeldLease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../input/options.js';
import { outcomeOf } from '../requests/outcome.js';
import { replyOf, type AcquireFailure, type AcquireReply } from './acquire-failure.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { LockTracer } from '../telemetry/tracer.js';
import type { Acquirer } from './acquirer.js';
import type { LeaseSharing } from '../boundaries/lease-sharing.js';
import { findRequestScope } from '../boundaries/request-scope.js';

/**
 * Prepares every acquisition: validates its keys and mode, ties it to enclosing leases, traces it and waits for the
 * backend to start.
 */
export class AcquirePipeline {
  tracer: LockTracer | undefined;
  private readonly keyResolver: KeyResolver;

  /** @param start resolves when the backend is ready; waits that long for a server that was absent at startup */
  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly acquirer: Acquirer,
    private readonly start: (waitMs: number) => Promise<void>,
    private readonly sharing: LeaseSharing,
  ) {
    this.keyResolver = new KeyResolver(settings.prefix);
  }

  /** Acquires all keys in their global order, or none. Throws for invalid arguments, never for a busy key. */
  obtain(keys: Keys, options: ResolvedLockOptions): Promise<AcquireReply> {
    const wanted = this.keyResolver.resolve(keys, options.namespace);
    assertModeSupported(this.backend, options);
    assertHandoffSupported(this.backend, options.localHandoffMs);
    const enclosing = limitedLeases();
    if (options.call) options.call.source.timeLimit ??= enclosingTimeLimit(enclosing);
    const abandoned = options.lasting ? undefined : findRequestScope()?.signal;
    if (enclosing.length === 0 && !abandoned) return this.obtainTraced(wanted, options);
    return this.obtainWithin(enclosing, abandoned, wanted, options);
  }

  /**
   * Inside a leadership term or an `atMost` limit, both the wait and the new lease abort when that ends. An abandoned
   * request scope cancels only the wait.
   */
  private async obtainWithin(
    enclosing: readonly HeldLease[],
    abandoned: AbortSignal | undefined,
    wanted: KeyList,
    options: ResolvedLockOptions,
  ): Promise<AcquireReply> {
    const signals = enclosing.map(({ signal }) => signal);
    if (abandoned) signals.push(abandoned);
    // Limits that have already ended are ignored, so that cleanup code can still lock.
    const ends = signals.filter(({ aborted }) => !aborted);
    const combined = new CombinedSignal(options.signal ? [options.signal, ...ends] : ends);
    try {
      const reply = await this.obtainTraced(wanted, { ...options, signal: combined.signal });
      const result = reply.take();
      if (result instanceof HeldLease) result.endWith(enclosing);
      return replyOf(result);
    } finally {
      combined.end();
    }
  }

  private obtainTraced(wanted: KeyList, options: ResolvedLockOptions): Promise<AcquireReply> {
    const { tracer, backend } = this;
    if (!tracer) return this.obtainUntraced(wanted, options);
    const [server, ...others] = new Set(wanted.map(({ key }) => backend.serverOf?.(key)));
    const acquire = (): Promise<HeldLease | AcquireFailure> =>
      this.obtainUntraced(wanted, options).then((reply) => reply.take());
    return tracer.acquiring(wanted, options, acquire, others.length === 0 ? server : undefined).then(replyOf);
  }

  private obtainUntraced(wanted: KeyList, options: ResolvedLockOptions): Promise<AcquireReply> {
    if (this.acquirer.isOpen && !options.signal?.aborted) return this.sharing.obtain(wanted, options);
    return this.obtainWhenStarted(wanted, options);
  }

  /** Startup time counts towards `wait`. */
  private async obtainWhenStarted(wanted: KeyList, options: ResolvedLockOptions): Promise<AcquireReply> {
    const { clock, callTimeoutMs } = this.settings;
    const { signal, waitMs, failsFast } = options;
    const [{ name }] = wanted;
    if (signal?.aborted)
      return replyOf({
        name,
        waitedMs: 0,
        verdict: { kind: 'aborted', reason: signal.reason as unknown },
      });
    const startMs = clock.now();
    const limitMs = waitMs === 0 ? callTimeoutMs : waitMs;
    const fail = (verdict: AcquireFailure['verdict']): Promise<AcquireReply> =>
      this.acquirer.fail([], { name, waitedMs: clock.now() - startMs, verdict }, options).then(replyOf);
    // Always with a signal, because a call without one would resume a microtask sooner and overtake earlier calls.
    const outcome = await unlessAborted(
      signal ?? new AbortController().signal,
      outcomeOf(clock, limitMs, () => this.start(failsFast ? 0 : waitMs)),
    );
    if (outcome === undefined) return fail({ kind: 'aborted', reason: signal?.reason as unknown });
    if (outcome.ok) {
      const leftMs = waitMs === 0 ? 0 : Math.max(1, startMs + waitMs - clock.now());
      return this.sharing.obtain(wanted, { ...options, waitMs: leftMs });
    }
    const isExplained = outcome.error instanceof LockError;
    const error = isExplained
      ? outcome.error
      : new Error(`the lock service has not started within ${limitMs} ms`);
    const failure = await fail({ kind: 'unavailable', certainty: 'denied', error });
    // a caller that answers an outage itself needs the verdict
    if (isExplained && !(failsFast && error.cause instanceof BackendError)) throw error;
    return failure;
  }
}

/** @throws LockConfigurationError if `localHandoff` is set but the backend cannot reserve fencing tokens */
export function assertHandoffSupported(
  { reserve, traits: { name } }: LockBackend,
  localHandoffMs: number,
): void {
  if (localHandoffMs === 0 || reserve) return;
  throw new LockConfigurationError(
    `The backend "${name}" cannot reserve fencing tokens, so it does not support localHandoff (${localHandoffMs} ms); remove the option.`,
  );
}

/** @throws LockConfigurationError if the backend lacks the mode */
export function assertModeSupported(backend: LockBackend, { mode }: ResolvedLockOptions): void {
  const { modes, name, whyNoOthers = '' } = backend.traits;
  if (modes.includes(mode)) return;
  throw new LockConfigurationError(
    `The backend "${name}" has no ${mode} locks, only ${modes.join(', ')}; use one of these, or another backend. ${whyNoOthers}`.trimEnd(),
  );
}
