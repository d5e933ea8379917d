/** Executes guarded calls, and gives decorators and features access to a lock service's internals. */
import { from, isObservable, Observable } from 'rxjs';
import { CombinedSignal } from '../../common/abort.js';
import type { BackendLifecycle } from '../../core/backend-lifecycle.js';
import { currentScope, markWorkSkipped } from '../../core/context.js';
import type { LockEvent } from '../../core/events.js';
import { HeldLease, type Lease } from '../../core/lease/lease.js';
import type { GuardOptions, LockOptions, ResolvedLockOptions } from '../../core/options.js';
import { errorOf, leaseOf, type AcquireReply } from '../../core/acquire/acquire-failure.js';
import { ServerAccess } from '../../core/server-access.js';
import type { ResolvedSettings } from '../../core/settings.js';
import { identityOf } from '../../core/owner.js';
import type { Clock } from '../../common/clock.js';
import { LockError, LockTimeoutError } from '../../common/errors.js';
import type { Keys } from '../../common/key.js';
import type { BackendTraits, LockBackend } from '../../spi/lock-backend.js';
import { withTimeLimit } from './at-most.js';
import { BackgroundWork } from './background-work.js';
import { FeatureLifecycle } from '../feature-lifecycle.js';
import type { GuardedCall } from './guarded-call.js';
import { forwardObservable, type AwaitRead } from './forward-observable.js';
import type { QueueTelemetry } from '../queue-telemetry.js';
import { awaitStreamRead } from './returned-stream.js';
import type { ScheduledCall } from '../internals/schedule.js';
import { findRequestScope } from '../../core/request-scope.js';

/** The members of the lock service, mostly protected, that the runner uses. */
export interface GuardHost {
  readonly settings: ResolvedSettings;
  readonly backend: Pick<LockBackend, 'traits' | 'link'>;
  readonly life: Pick<BackendLifecycle, 'start' | 'ask' | 'problems'>;
  readonly events: { readonly observed?: boolean; alert(event: LockEvent): void };
  readonly log: { warn(message: string, cause?: unknown): void };
  terms(options: GuardOptions): ResolvedLockOptions;
  request(keys: Keys, terms: ResolvedLockOptions): Promise<AcquireReply>;
  /** Runs the body in the scope of the lease, then releases it. */
  guard(lease: HeldLease, terms: ResolvedLockOptions, body: (lease: Lease) => unknown): Promise<unknown>;
  /** Runs the body in the scope of the lease without releasing it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
}

/**
 * The property that holds a lock service's runner. A registered symbol works across loaded copies of this package and
 * cannot collide with the members of a subclass.
 */
export const RUNNER: unique symbol = Symbol.for('nestjs-interlock.runner');

/** A lock service as seen by decorators and features. */
export interface RunnerOwner {
  readonly [RUNNER]: GuardRunner;
}

/**
 * Runs the calls of decorators and interceptors under the locks of one service. A body never runs without its lock.
 * Another loaded copy of this package may use the public members, so their names must stay.
 */
export class GuardRunner {
  /** True for pass-through test locks, which exclude nothing: jobs then run on every call. */
  grantsAll = false;
  /** Whether `LastModule` stops the service, instead of its own shutdown hook. */
  closesLast = false;
  /** The source of jitter, from 0 to 1. */
  random: () => number = Math.random;
  /** The work that is drained at the start of shutdown. */
  readonly work: BackgroundWork;
  readonly features: FeatureLifecycle;
  readonly queueTelemetry: QueueTelemetry = { tracer: undefined, samplers: new Set() };
  readonly clock: Clock;
  readonly identity: string;
  /** Replaces the service's clock for queues, signals and latches; pass-through locks freeze only their own time. */
  featureClock: Clock | undefined;

  constructor(private readonly host: GuardHost) {
    const { clock, identity, shutdownTimeoutMs } = host.settings;
    this.clock = clock;
    this.identity = identity;
    this.work = new BackgroundWork(clock, shutdownTimeoutMs);
    this.features = new FeatureLifecycle(clock, (message) => this.warn(message));
  }

  /** False without event subscribers, so that callers can skip building events that are not logged. */
  get isObserved(): boolean {
    return this.host.events.observed === true;
  }

  get traits(): BackendTraits {
    return this.host.backend.traits;
  }

  /** Access to the lock server for features that store their own data there. */
  get server(): ServerAccess {
    const { backend, life, settings } = this.host;
    return new ServerAccess(
      backend,
      life,
      this.featureClock ? { ...settings, clock: this.featureClock } : settings,
    );
  }

  /** Applies jitter: returns a random delay between half of `maxMs` and `maxMs`. */
  spread(maxMs: number): number {
    return maxMs * (1 - this.random() / 2);
  }

  /** Wraps shutdown work, so that a test clock can advance while it is awaited. */
  windDown: (work: () => Promise<void>) => Promise<void> = (work) => work();

  async run(call: GuardedCall): Promise<unknown> {
    const { host } = this;
    const terms = { ...host.terms(call.options), site: call.site };
    const reply = await host.request(call.keys(), terms);
    const lease = reply.take();
    if (lease instanceof HeldLease) {
      const { atMostMs, site, body } = call;
      if (atMostMs === undefined) return host.guard(lease, terms, body);
      return withTimeLimit(this, lease, atMostMs, site, () => host.guard(lease, terms, body));
    }
    const error = errorOf(lease);
    // `onBusy` applies only to this acquisition, not to a timeout error thrown by the body or used as an abort reason
    if (lease.verdict.kind !== 'busy' || !(error instanceof LockTimeoutError)) throw error;
    if (call.skips)
      this.skip(call.site, error.key ?? '', busyReason(error, lease.verdict.unsent !== undefined));
    return call.whenBusy(error);
  }

  /**
   * Like {@link run}, for a scheduled method; skips it during shutdown or on an `objection`. A claimed run may still
   * start during shutdown, but no longer waits for its lock.
   */
  async runScheduled(call: GuardedCall, scheduled: ScheduledCall): Promise<unknown> {
    const { work } = this;
    const { closing } = work;
    const claimed = work.claimedRun();
    const skip = (why = 'the application is closing'): undefined =>
      this.skip(call.site, firstKeyOf(call), why);
    const refusal = claimed ? work.objection(scheduled) : work.refusal(scheduled);
    if (refusal !== undefined) return skip(refusal);
    // a lock granted just as shutdown begins must not start a new job
    const body = (lease: Lease): unknown => {
      if (claimed) claimed.isWaiting = false;
      if (closing.aborted && !claimed) return skip();
      return work.account(scheduled, async () => {
        if (lease instanceof HeldLease) lease.assertFresh();
        return call.body(lease);
      });
    };
    const tryOnce = (): Promise<unknown> =>
      this.run({ ...call, options: { ...call.options, wait: 0 }, skips: false, whenBusy: () => skip() });
    if (claimed) claimed.isWaiting = true;
    return work.run(async () => {
      try {
        return await this.runUntil(closing, { ...call, body });
      } catch (error) {
        if (error !== closing.reason) throw error;
        return claimed ? tryOnce() : skip();
      }
    });
  }

  /**
   * Guards a body that returns an Observable. Each subscription acquires the lock and releases it on completion, error
   * or unsubscription. Unsubscribing also cancels the wait.
   *
   * @param isUncancellable whether the work continues after unsubscription, like a Promise; the lock is then held until
   *   the first value
   */
  observe(call: GuardedCall, isUncancellable = false): Observable<unknown> {
    return new Observable((subscriber) => {
      const unsubscribed = new AbortController();
      const relay = (
        result: unknown,
        untilFirstValue: boolean,
        awaitRead?: AwaitRead,
      ): Promise<void> | undefined =>
        unsubscribed.signal.aborted
          ? undefined
          : forwardObservable(
              isObservable(result) ? result : from([result]),
              subscriber,
              unsubscribed.signal,
              { untilFirstValue, awaitRead },
            );
      const body = async (lease: Lease): Promise<void> => {
        if (subscriber.closed) return;
        const awaitRead: AwaitRead = (last) => awaitStreamRead(last, this.clock, lease, call.options.onLost);
        const running = new Set<Promise<unknown>>();
        const scope = currentScope();
        if (scope && call.handler) scope.handler = { method: call.handler, started: false, running };
        try {
          await relay(await call.body(lease), isUncancellable, awaitRead);
          if (running.size > 0) subscriber.complete();
        } catch (error) {
          if (running.size === 0) throw error;
          subscriber.error(error);
        }
        // An inner interceptor has answered early. The response goes out, and the handler keeps the lock.
        if (running.size > 0) await Promise.allSettled(running);
      };
      const whenBusy = async (error: LockTimeoutError): Promise<void> => {
        // emits undefined too, because Nest treats an empty Observable as an error
        await relay(await call.whenBusy(error), false);
      };
      this.runUntil(unsubscribed.signal, { ...call, body, whenBusy }).then(
        () => subscriber.complete(),
        (error: unknown) => subscriber.error(error),
      );
      return () => unsubscribed.abort(new LockError('The subscriber has unsubscribed.'));
    });
  }

  /**
   * Acquires a long-lived, non-reentrant lease for an election or claim. The caller must release it.
   *
   * @param renewEveryMs a renewal interval shorter than the default third of the TTL
   * @param keyAgeMs see `Claim.keyAgeMs`; not among the options, which an older copy of the library validates
   */
  async contest(
    key: string,
    options: LockOptions,
    identity: string = this.identity,
    renewEveryMs: number = Infinity,
    onQueued?: () => void,
    keyAgeMs?: number,
  ): Promise<HeldLease> {
    const terms = this.host.terms({ ...options, reentrant: false });
    return leaseOf(
      await this.host.request(key, { ...terms, identity, renewEveryMs, onQueued, keyAgeMs, lasting: true }),
    );
  }

  /** Runs the body in the scope of a lease without releasing it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T> {
    return this.host.within(lease, body);
  }

  /** Reports a skipped call and the reason. */
  skip(site: string, key: string, why: string): undefined {
    if (this.work.closing.aborted) markWorkSkipped();
    findRequestScope()?.onSkip?.(site, why);
    this.work.leftOut(site, why);
    this.host.events.alert({ type: 'skipped', key, site, why });
    return undefined;
  }

  /** Logs and emits the event of a feature. */
  announce(
    event: Extract<
      LockEvent,
      { type: 'elected' | 'deposed' | 'job-failed' | 'steered' | `message-${string}` }
    >,
  ): void {
    this.host.events.alert(event);
  }

  /** @param cause the underlying error, used to log an outage only once */
  warn(message: string, cause?: unknown): void {
    this.host.log.warn(message, cause);
  }

  /** Runs a guarded call whose wait is also cancelled by `end`. */
  private async runUntil(end: AbortSignal, call: GuardedCall): Promise<unknown> {
    const { options } = call;
    if (!options.signal && !call.disconnected)
      return this.run({ ...call, options: { ...options, signal: end } });
    const either = new CombinedSignal(
      [options.signal, call.disconnected, end].filter((signal) => signal !== undefined),
    );
    try {
      return await this.run({ ...call, options: { ...options, signal: either.signal } });
    } finally {
      either.end();
    }
  }
}

function firstKeyOf({ keys }: GuardedCall): string {
  const result = keys();
  return typeof result === 'string' ? result : (result[0] ?? '');
}

function busyReason({ holder }: LockTimeoutError, isUnsent: boolean): string {
  if (isUnsent) return 'the wait timed out before the request was sent';
  return holder === undefined ? 'another waiter is ahead' : `it is held by ${identityOf(holder)}`;
}
