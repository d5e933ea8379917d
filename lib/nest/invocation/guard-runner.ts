import { from, isObservable, Observable } from 'rxjs';
import { EitherSignal } from '../../common/abort.js';
import type { BackendLife } from '../../core/backend-life.js';
import { currentScope, leaveWorkOut } from '../../core/context.js';
import type { LockEvent } from '../../core/events.js';
import { HeldLease, type Lease } from '../../core/lease/lease.js';
import type { GuardOptions, LockOptions, Terms } from '../../core/options.js';
import { errorOf, leaseOf, type Reply } from '../../core/acquire/refusal.js';
import { ServerAccess } from '../../core/server-access.js';
import type { ResolvedSettings } from '../../core/settings.js';
import { identityOf } from '../../core/owner.js';
import type { Clock } from '../../common/clock.js';
import { LockError, LockTimeoutError } from '../../common/errors.js';
import type { Keys } from '../../common/key.js';
import type { BackendTraits, LockBackend } from '../../spi/lock-backend.js';
import { withLimit } from './at-most.js';
import { BackgroundWork } from './background-work.js';
import { FeatureLifecycle } from '../feature-lifecycle.js';
import type { GuardedCall } from './guarded-call.js';
import { pass, type Reading } from './pass.js';
import type { QueueTelemetry } from '../queue-telemetry.js';
import { whileRead } from './returned-stream.js';
import type { ScheduledCall } from '../discovery/schedule.js';
import { findRequestScope } from '../../core/request-scope.js';

/** What a runner needs of its lock service, which keeps most of it from everybody else. */
export interface GuardHost {
  readonly settings: ResolvedSettings;
  readonly backend: Pick<LockBackend, 'traits' | 'link'>;
  readonly life: Pick<BackendLife, 'start' | 'ask' | 'problems'>;
  readonly events: { readonly observed?: boolean; alert(event: LockEvent): void };
  readonly log: { warn(message: string, cause?: unknown): void };
  terms(options: GuardOptions): Terms;
  request(keys: Keys, terms: Terms): Promise<Reply>;
  /** Runs the body in the scope of the lease, and ends both. */
  guard(lease: HeldLease, terms: Terms, body: (lease: Lease) => unknown): Promise<unknown>;
  /** Runs the body in the scope of the lease, which goes on after it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T>;
}

/**
 * Where a lock service has its runner. `Symbol.for`: the service may be of another copy of this package, and subclasses
 * are free in the names of their members.
 */
export const RUNNER: unique symbol = Symbol.for('nestjs-interlock.runner');

/** A lock service, as those see it who guard something by it. */
export interface Guarding {
  readonly [RUNNER]: GuardRunner;
}

/**
 * Runs guarded calls under the locks of one service: those of decorators and interceptors here, and whatever features
 * above the locks are made of.
 */
export class GuardRunner {
  /** Whether nothing is excluded, as in tests of what is guarded: jobs run whenever they are called then. */
  grantsAll = false;
  /** Whether the locks are needed for longer than Nest knows of. */
  closesLast = false;
  /** Chance, from 0 to 1: by it replicas keep apart what they would do at one moment. */
  random: () => number = Math.random;
  /** Work whose end the application waits for before it closes anything. */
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

  /** The server that the locks are on, for features that keep more than locks there. */
  get server(): ServerAccess {
    const { backend, life, settings } = this.host;
    return new ServerAccess(
      backend,
      life,
      this.featureClock ? { ...settings, clock: this.featureClock } : settings,
    );
  }

  /** A pause of that length at most and half of it at least, another one each time. */
  spread(longestMs: number): number {
    return longestMs * (1 - this.random() / 2);
  }

  /** Whatever the end of the application waits for; in tests time has to pass for it. */
  windDown: (work: () => Promise<void>) => Promise<void> = (work) => work();

  async run(call: GuardedCall): Promise<unknown> {
    const { host } = this;
    const terms = { ...host.terms(call.options), site: call.site };
    const reply = await host.request(call.keys(), terms);
    const lease = reply.take();
    if (lease instanceof HeldLease) {
      const { atMostMs, site, body } = call;
      if (atMostMs === undefined) return host.guard(lease, terms, body);
      return withLimit(this, lease, atMostMs, site, () => host.guard(lease, terms, body));
    }
    const error = errorOf(lease);
    // only our own refusal: one that the body throws is the body's, and one that a signal aborts with that of another lock
    if (lease.verdict.kind !== 'busy' || !(error instanceof LockTimeoutError)) throw error;
    if (call.skips) this.skip(call.site, error.key ?? '', whyBusy(error, lease.verdict.unsent !== undefined));
    return call.whenBusy(error);
  }

  /**
   * The same for a method that a schedule calls, unless the application is closing or somebody objects. What is part of a
   * claimed run may begin while the application closes, too, but does not wait for its lock any more.
   */
  async runScheduled(call: GuardedCall, scheduled: ScheduledCall): Promise<unknown> {
    const { work } = this;
    const { closing } = work;
    const claimed = work.claimedRun();
    const skip = (why = 'the application is closing'): undefined => this.skip(call.site, firstOf(call), why);
    const refusal = claimed ? work.objection(scheduled) : work.refusal(scheduled);
    if (refusal !== undefined) return skip(refusal);
    // granted at the very moment of the closing, it is a new job all the same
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
   * A guarded call whose body makes an Observable: each subscription takes the lock, and gives it back at completion,
   * error or unsubscription. One that ends while it waits for the lock stops waiting.
   *
   * @param worksOn that the work may go on when nobody is subscribed any more, as that of a Promise does; the
   *   lock is kept until the first result then, which is the last one of a Promise
   */
  observe(call: GuardedCall, worksOn = false): Observable<unknown> {
    return new Observable((subscriber) => {
      const gone = new AbortController();
      const relay = (result: unknown, keeps: boolean, reading?: Reading): Promise<void> | undefined =>
        gone.signal.aborted
          ? undefined
          : pass(isObservable(result) ? result : from([result]), subscriber, gone.signal, { keeps, reading });
      const body = async (lease: Lease): Promise<void> => {
        if (subscriber.closed) return;
        const reading: Reading = (last) => whileRead(last, this.clock, lease, call.options.onLost);
        const running = new Set<Promise<unknown>>();
        const scope = currentScope();
        if (scope && call.handler) scope.handler = { method: call.handler, started: false, running };
        try {
          await relay(await call.body(lease), worksOn, reading);
          if (running.size > 0) subscriber.complete();
        } catch (error) {
          if (running.size === 0) throw error;
          subscriber.error(error);
        }
        // An inner interceptor has answered early. The response goes out, and the handler keeps the lock.
        if (running.size > 0) await Promise.allSettled(running);
      };
      const whenBusy = async (error: LockTimeoutError): Promise<void> => {
        // undefined as well: Nest takes a result without any value for a failure
        await relay(await call.whenBusy(error), false);
      };
      this.runUntil(gone.signal, { ...call, body, whenBusy }).then(
        () => subscriber.complete(),
        (error: unknown) => subscriber.error(error),
      );
      return () => gone.abort(new LockError('The subscriber has unsubscribed.'));
    });
  }

  /**
   * Takes part in an election, or claims something; not re-entrant, and the lease is the caller's.
   *
   * @param renewEveryMs when a third of the ttl is too seldom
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

  /** Runs the body in the scope of a lease, which goes on after it. */
  within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T> {
    return this.host.within(lease, body);
  }

  /** Tells that something did not run, and why. */
  skip(site: string, key: string, why: string): undefined {
    if (this.work.closing.aborted) leaveWorkOut();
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

  /** @param cause what it comes from: an outage of the lock server is told of once */
  warn(message: string, cause?: unknown): void {
    this.host.log.warn(message, cause);
  }

  /** Runs a guarded call that gives up waiting also when that aborts. */
  private async runUntil(end: AbortSignal, call: GuardedCall): Promise<unknown> {
    const { options } = call;
    if (!options.signal && !call.disconnected)
      return this.run({ ...call, options: { ...options, signal: end } });
    const either = new EitherSignal(
      [options.signal, call.disconnected, end].filter((signal) => signal !== undefined),
    );
    try {
      return await this.run({ ...call, options: { ...options, signal: either.signal } });
    } finally {
      either.end();
    }
  }
}

function firstOf({ keys }: GuardedCall): string {
  const made = keys();
  return typeof made === 'string' ? made : (made[0] ?? '');
}

function whyBusy({ holder }: LockTimeoutError, isUnsent: boolean): string {
  if (isUnsent) return 'the wait timed out before the request was sent';
  return holder === undefined ? 'another waiter is ahead' : `it is held by ${identityOf(holder)}`;
}
