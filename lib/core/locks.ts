import type { Observable } from 'rxjs';
import type { LockBackend, LockSnapshot } from '../seam/lock-backend.js';
import type { Census } from './census.js';
import { Acquirer } from './waiting/acquirer.js';
import { Admission, refuseTurns } from './waiting/admission.js';
import { Adoption } from './holding/adoption.js';
import { BackendLife } from './backend-life.js';
import { openScope, runInScope } from './context.js';
import { asError, LockConfigurationError, quote } from '../seam/errors.js';
import { LockEvents, type LockEvent, type LockMessage } from './events.js';
import { Health, type HealthOptions, type LockHealth } from './health.js';
import type { Keys } from '../seam/key.js';
import { assertNeverLost, HeldLease, type Lease } from './holding/lease.js';
import { NodeWatch } from './node-watch.js';
import {
  flag,
  refuseUnknown,
  termsOf,
  type AdoptOptions,
  type GuardOptions,
  type LockOptions,
  type Terms,
} from './options.js';
import { errorOf, leaseOf, rejecting, type Refusal, type Reply } from './refusal.js';
import { RootClock } from './root-clock.js';
import { ServerLocks } from './server-locks.js';
import { settingsOf, type LockSettings, type ResolvedSettings } from './settings.js';
import type { LockTracer } from './tracer.js';
import { needsReader, needsSubscriber } from './lazy-result.js';
import { findRequestScope, RequestScope } from './request-scope.js';
import { UsageWarnings } from './usage-warnings.js';
import { NestedEntries } from './waiting/nested-entries.js';

/** What a health check leaves behind, should its release be lost, is gone after that. */
const PROBE_TTL_MS = 10_000;
const ADOPT_OPTIONS: ReadonlySet<string> = new Set(['renew', 'once']);

/**
 * The locks of one service: the verbs, without Nest. It owns time, order within the process, retries and
 * clean-up; the backend only carries out single steps.
 */
export class Locks {
  /** What happens to these locks, as it happens. */
  readonly events$: Observable<LockEvent>;

  protected readonly settings: ResolvedSettings;
  protected readonly events = new LockEvents();
  private readonly usageWarnings = new UsageWarnings(this.events);
  private readonly acquirer: Acquirer;
  private readonly usualTerms: Terms;
  private readonly admission: Admission;
  private readonly healthChecks: Health;
  private readonly nodes: NodeWatch;
  protected readonly life: BackendLife;
  /** @internal As the server has them, whoever holds them. */
  readonly onServer: ServerLocks;
  private readonly adoption: Adoption;

  /** @throws LockConfigurationError when a setting is wrong */
  constructor(
    protected readonly backend: LockBackend,
    settings: LockSettings = {},
    private readonly name?: string,
  ) {
    this.settings = settingsOf(settings);
    refuseTurns(backend, this.settings.turnsMs);
    this.events$ = this.events.stream;
    this.usualTerms = termsOf(undefined, this.settings);
    this.acquirer = new Acquirer(backend, this.settings, this.events, this);
    this.admission = new Admission(
      backend,
      this.settings,
      this.acquirer,
      () => this.start(),
      new NestedEntries(this, this.settings.clock, this.acquirer, this.usageWarnings),
    );
    this.events.origin = this.about;
    this.nodes = new NodeWatch(this.events, new RootClock(this.settings.clock), () =>
      this.health({ maxAge: 0 }),
    );
    this.healthChecks = new Health({
      clock: this.settings.clock,
      backend,
      obstacle: () => this.life.obstacle,
      tryLock: () => this.tryLock(),
      seen: (found) => this.nodes.see(found),
    });
    this.life = this.lifeOf(backend);
    this.adoption = new Adoption(backend, this.settings, this.life, this.acquirer);
    this.onServer = new ServerLocks(backend, this.life, this.settings.prefix, (key) =>
      this.acquirer.held.doubt((claim) => claim.key === key),
    );
  }

  /** How many locks this process holds, how many of its callers wait, and how many clean-ups and releases are owed. */
  get gauges(): { readonly held: number; readonly waiting: number; readonly owed: number } {
    return this.acquirer.gauges;
  }

  /** How many steps wait in this process for their turn at a server. */
  get unsent(): number {
    return this.acquirer.unsent;
  }

  /** What `gauges` counts, by mode and pattern; whatever is neither held nor waited for is left out. */
  get census(): readonly Census[] {
    return this.acquirer.census;
  }

  /**
   * Acquires one key, or several at once.
   *
   * @throws LockTimeoutError when a key was not free within `wait`
   * @throws LockUnavailableError when the lock server did not answer, or refused
   * @throws LockKeyError, LockConfigurationError before anything is sent, when the call is wrong
   * @throws the reason of `options.signal` when it aborts; likewise when an `atMost` or a leadership around the call ends
   *   while it waits
   */
  acquire(keys: Keys, options?: LockOptions): Promise<Lease> {
    return rejecting(() => this.request(keys, this.terms(options)).then(leaseOf));
  }

  /**
   * Acquires one key, or several at once, if they are free; one try, no waiting.
   *
   * @returns null when a key is held by somebody else
   * @throws like {@link acquire}, but for LockTimeoutError
   */
  async tryAcquire(keys: Keys, options?: Omit<LockOptions, 'wait'>): Promise<Lease | null> {
    if (options !== undefined && 'wait' in options) {
      throw new LockConfigurationError('tryAcquire never waits, so it has no option wait; use acquire.');
    }
    const result = await this.obtain(keys, this.terms({ ...options, wait: 0 }));
    if (result instanceof HeldLease) return result;
    if (result.verdict.kind !== 'busy') throw errorOf(result);
    return null;
  }

  /**
   * Runs `body` while holding the keys, and gives them back whatever happens. Returns what the body returned
   * or throws what it threw, the same object; a failed release goes to `events$`.
   *
   * @throws like {@link acquire}, LockUnavailableError also when a lock was lost before the body could begin; and with
   *   `onLost: 'throw'`, LockLostError when a lock was lost meanwhile
   */
  using<T>(keys: Keys, body: (lease: Lease) => Promise<T> | T): Promise<T>;
  using<T>(keys: Keys, options: GuardOptions, body: (lease: Lease) => Promise<T> | T): Promise<T>;
  using<T>(
    keys: Keys,
    optionsOrBody: GuardOptions | ((lease: Lease) => Promise<T> | T),
    lastBody?: (lease: Lease) => Promise<T> | T,
  ): Promise<T> {
    const [options, body] =
      typeof optionsOrBody === 'function' ? [undefined, optionsOrBody] : [optionsOrBody, lastBody];
    return rejecting(() => {
      if (typeof body !== 'function')
        throw new LockConfigurationError(
          'using has nothing to run; give it a function as its last argument.',
        );
      return this.obtainFor(keys, this.terms(options), body);
    });
  }

  /**
   * Runs `body` as the boundary of `holdUntil: 'request'`: such locks are released when it has settled. Put it around
   * the transaction in jobs and other code that no request handler calls.
   */
  scope<T>(body: () => Promise<T> | T): Promise<T> {
    return new RequestScope(findRequestScope()).run(body);
  }

  /**
   * A function that does what `fn` does while holding the key: for callbacks that no decorator reaches.
   *
   * @param key a key, several, or a function that makes them from the arguments
   * @throws LockConfigurationError at once, when an option is wrong; its calls throw like {@link using}
   */
  wrap<A extends unknown[], T>(
    fn: (...args: A) => Promise<T> | T,
    key: Keys | ((...args: A) => Keys),
    options: GuardOptions = {},
  ): (...args: A) => Promise<T> {
    if (typeof fn !== 'function') throw new LockConfigurationError('wrap has no function to wrap.');
    this.terms(options);
    return (...args) => {
      const body = (): Promise<T> | T => fn(...args);
      return Promise.resolve()
        .then(() => (typeof key === 'function' ? key(...args) : key))
        .then((keys) => this.using(keys, options, body));
    };
  }

  /**
   * Who holds the key, until when, and how many wait; null when nobody does.
   *
   * @param key as its callers write it, or as `list` shows it
   * @throws LockUnavailableError when the lock server did not say
   * @throws LockKeyError when the key is none
   */
  inspect(key: string): Promise<LockSnapshot | null> {
    return this.onServer.inspect(key);
  }

  /**
   * All held keys that begin with `prefix`, in no order. A key that was long or unusual appears in its short
   * form, by which `inspect` and `forceRelease` know it as well.
   *
   * Servers that keep other things as well may have to look through all of them: then it takes as long as that takes,
   * and `callTimeout` is the limit of each of their answers.
   *
   * @param prefix of the keys as their callers write them. Default: all
   * @throws LockUnavailableError when the lock server did not say
   */
  list(prefix = ''): AsyncGenerator<LockSnapshot, void, undefined> {
    return this.onServer.list(prefix);
  }

  /**
   * Takes the key from whoever holds it: its signal aborts, and the next in the line gets it. For people who
   * know that the holder is stuck; a holder that still works is only stopped by a fence.
   *
   * @param key as its callers write it, or as `list` shows it
   * @returns false when nobody held it
   * @throws LockUnavailableError when the lock server did not confirm it; it may have been done
   * @throws LockKeyError when the key is none
   */
  forceRelease(key: string): Promise<boolean> {
    return this.onServer.forceRelease(key);
  }

  /**
   * Goes on with a lease of which `lease.handle()` was taken, here or in another process. The locks are
   * renewed from here on; the one who gave the handle away should not release, and may forget its lease when
   * it was acquired with `renew: false`. While that one renews them too, do not `extend` them here: its next renewal
   * would make them as short again on the server as they were.
   *
   * @throws LockLostError when a lock is not that owner's any more
   * @throws LockUnavailableError when the lock server did not say, or not in time
   * @throws LockConfigurationError when the text is no handle, or that of a service with another prefix
   */
  async adopt(handle: string, options: AdoptOptions = {}): Promise<Lease> {
    refuseUnknown('option of adopt', options, ADOPT_OPTIONS);
    const { once, ...rest } = options;
    const terms = this.terms(rest);
    return flag('once', once, false)
      ? this.adoption.adoptOnce(handle, terms)
      : this.adoption.adopt(handle, terms);
  }

  /**
   * How the servers behind the locks are. It answers within its time-out, whatever they do; it never rejects for what
   * is wrong with them.
   *
   * @throws LockConfigurationError when an option is wrong
   */
  health(options?: HealthOptions): Promise<LockHealth> {
    return this.healthChecks.check(options);
  }

  /**
   * Connects to the lock server, once; all verbs wait for it. After a failure the next call tries again.
   *
   * @throws LockUnavailableError when the server cannot be used within `startTimeout`, or after `stop()`
   */
  start(): Promise<void> {
    return this.life.start();
  }

  /**
   * Rejects all waiters, gives everything back, cleans up, and closes what the backend opened. What is still
   * held is lost to its holder, who is told by its signal. Takes no longer than `shutdownTimeout` and three times
   * `callTimeout`, whatever the server does; never rejects.
   */
  stop(): Promise<void> {
    return this.life.stop();
  }

  /** @throws LockConfigurationError that says which option is wrong, and how */
  protected terms(options: GuardOptions | undefined): Terms {
    return options === undefined ? this.usualTerms : termsOf(options, this.settings);
  }

  /** Runs the body in the scope of the lease, and ends both. */
  protected async guard<T>(
    lease: HeldLease,
    terms: Terms,
    body: (lease: Lease) => Promise<T> | T,
  ): Promise<T> {
    const scope = openScope(lease, this);
    try {
      lease.assertFresh();
      const { tracer } = this.admission;
      const result = await (tracer
        ? tracer.holding(lease, () => runInScope(scope, () => body(lease)))
        : runInScope(scope, () => body(lease)));
      // decorators, which have a site, keep the lock for such results
      if (!terms.site && terms.holdUntil !== 'request' && (needsSubscriber(result) || needsReader(result))) {
        this.usageWarnings.once(
          `lazy ${terms.pattern} ${String(body)}`,
          `The callback of using() or wrap() for ${quote(lease.key)} returned an Observable or a stream, which runs after the lock is released. Await it inside the callback, with lastValueFrom() or pipeline().`,
        );
      }
      if (terms.onLost === 'throw') {
        scope.open = false;
        await assertNeverLost(lease);
      }
      return result;
    } finally {
      scope.open = false;
      await lease[Symbol.asyncDispose]();
    }
  }

  /** @internal Runs the body in the scope of a lease, which goes on after it. */
  async within<T>(lease: HeldLease, body: (lease: Lease) => Promise<T> | T): Promise<T> {
    const scope = openScope(lease, this);
    try {
      return await runInScope(scope, () => body(lease));
    } finally {
      scope.open = false;
    }
  }

  /**
   * @internal Lets somebody follow all acquisitions from here on, instead of whoever did before.
   *
   * @returns ends that
   */
  trace(tracer: LockTracer): () => void {
    const { admission } = this;
    admission.tracer = tracer;
    return () => {
      if (admission.tracer === tracer) admission.tracer = undefined;
    };
  }

  /** @internal What is said of these locks beside each event. */
  get about(): LockMessage['locks'] {
    const { prefix, identity } = this.settings;
    return { name: this.name, prefix, identity, backend: this.backend.traits.name };
  }

  /** Acquires all keys in their global order, or none. Throws for wrong calls, never for a busy key. */
  protected obtain(keys: Keys, terms: Terms): Promise<HeldLease | Refusal> {
    return this.request(keys, terms).then((reply) => reply.take());
  }

  /** @internal The same, for what comes all the time. */
  protected request(keys: Keys, terms: Terms): Promise<Reply> {
    return this.admission.obtain(keys, terms);
  }

  private obtainFor<T>(keys: Keys, terms: Terms, body: (lease: Lease) => Promise<T> | T): Promise<T> {
    return this.request(keys, terms).then((reply) => this.guard(leaseOf(reply), terms, body));
  }

  private lifeOf(backend: LockBackend): BackendLife {
    return new BackendLife(backend, this.settings, {
      doubt: (owner) => {
        if (owner === undefined) this.nodes.hope();
        this.acquirer.held.doubt((claim) => owner === undefined || claim.owner === owner);
      },
      report: (error) => {
        this.events.alert({ type: 'backend-error', error: asError(error) });
        this.nodes.suspect();
      },
      opened: () => this.acquirer.open(),
      close: () => {
        this.nodes.stop();
        return this.acquirer.close();
      },
      closed: () => this.events.complete(),
    });
  }

  /**
   * By an ordinary lock, because a way around the core would prove less, and on a key of our own. One that a probe before
   * it left behind is proof enough that the server grants locks.
   */
  private async tryLock(): Promise<void> {
    const { identity } = this.settings;
    const terms = { ...this.usualTerms, ttlMs: PROBE_TTL_MS, waitMs: 0, reentrant: false, pattern: 'health' };
    const result = await this.obtain(`health:${identity}`, terms);
    if (result instanceof HeldLease) await result.release();
    else if (result.verdict.kind !== 'busy') throw errorOf(result);
  }
}
