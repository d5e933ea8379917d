/** The public API of leader election. */
import { Injectable, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { defer, EMPTY, type Observable } from 'rxjs';
import { readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { safeStream } from '../common/async/safe-stream.js';
import { AliasFor } from '../nest/tokens/class-tokens.js';
import { emitHandlerFailure } from '../runtime/handler-failures.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import type { LockService } from '../locks/lock.service.js';
import { runtimeOf } from '../locks/runtime-of.js';
import { ON_INJECTED } from '../nest/tokens/service-property.js';
import { describeError } from '../common/errors/describe-error.js';
import { LockConfigurationError, NotLeaderError } from '../common/errors/errors.js';
import { Elections } from './elections.js';
import type { ElectionListener, ElectionGroup } from './election-group.js';
import { checkOnFollower, LeaderRunner, notLeader, type OnFollower } from './leader-runner.js';
import type { Leader } from './leader-watcher.js';
import { checkGroup, DEFAULT_GROUP, type LeadershipSettings } from './leadership-settings.js';
import { leaderServiceToken } from './leader.tokens.js';
import type { Leadership } from './term.js';
import { runStorage } from '../nest/methods/run-storage.js';
import { needsSubscriber, refuseObservable } from '../core/lease/lazy-result.js';
import { runAsBoundary } from '../nest/methods/boundary.js';
import type { JobTracker } from '../nest/methods/job-tracker.js';
import type { MethodTimer } from '../runtime/group-work.js';
import { implementationFor } from '../runtime/test-doubles.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { watchedAtStartup } from '../runtime/startup-waits.js';

/** The options of `LeaderService.wrap`. */
export interface LeaderWrapOptions {
  /** The behaviour of a call on a follower. Default `skip`. */
  readonly onFollower?: OnFollower;
}

const WAIT_OPTIONS = optionNames<LeadershipWait>({ group: true, signal: true });
const WRAP_OPTIONS = optionNames<LeaderWrapOptions>({ onFollower: true });

/** The options of `LeaderService.waitForLeadership`. */
export interface LeadershipWait {
  /** Default: 'default'. */
  readonly group?: string;
  /** Cancels the wait. */
  readonly signal?: AbortSignal;
}

/**
 * Leader election among an application's instances. Each group has at most one leader at a time, and term
 * numbers increase monotonically.
 *
 * An instance becomes a candidate at bootstrap for groups named in the settings or by a decorator (on a
 * scheduled method, only if a scheduler runs it). For other groups it does so on the first call of
 * `isLeader`, `term`, `assertLeader`, `waitForLeadership` or `wrap`. `whoLeads` and `leader$` only observe.
 */
@AliasFor(leaderServiceToken())
@Injectable()
export class LeaderService implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly logger = nestLogSink(LeaderService.name);
  private readonly context: RuntimeContext;
  private readonly elections: Elections;
  private ending: Promise<void> | undefined;
  /** @internal */
  readonly runner: LeaderRunner;
  private readonly injectionListeners = new Set<(instance: object) => void>();

  /** @throws LockConfigurationError if a setting is invalid */
  constructor(locks: LockService, settings?: LeadershipSettings);
  /** @internal */
  constructor(locks: LockService, settings: LeadershipSettings | undefined, jobs: JobTracker);
  constructor(locks: LockService, settings: LeadershipSettings = {}, jobs = runtimeOf(locks).jobs) {
    const runtime = runtimeOf(locks);
    const { context, leases } = runtime;
    this.context = context;
    this.elections = new (implementationFor(locks, 'Elections', Elections))(
      context,
      leases,
      settings,
      this.logger,
      jobs,
    );
    runtime.candidateGroups = () => this.elections.candidateGroups;
    this.runner = new (implementationFor(locks, 'LeaderRunner', LeaderRunner))(this.elections, context, jobs);
  }

  /** Whether this instance is the leader, checked against the clock. Unlike `whoLeads`, makes it a candidate. */
  isLeader(group: string = DEFAULT_GROUP): boolean {
    return this.elections.term(group) !== undefined;
  }

  /** Returns this instance's term number; undefined on a follower. */
  term(group: string = DEFAULT_GROUP): bigint | undefined {
    return this.elections.term(group)?.term;
  }

  /**
   * Call immediately before a leader-only step. The process can pause after the check, so the write should
   * also carry the term as a fencing token.
   *
   * @returns the current leadership
   * @throws NotLeaderError
   */
  assertLeader(group: string = DEFAULT_GROUP): Leadership {
    const term = this.elections.term(group);
    if (term) return term;
    throw notLeader(group);
  }

  /**
   * Resolves when this instance is the leader.
   *
   * @throws NotLeaderError if it is not a candidate or the application is shutting down
   * @throws the reason of `signal` if it aborts first
   */
  async waitForLeadership(options: LeadershipWait = {}): Promise<Leadership> {
    options = readOptions('option of waitForLeadership', options, WAIT_OPTIONS);
    const { group = DEFAULT_GROUP, signal } = options;
    const { closed } = this.elections;
    const signals = signal ? [signal, closed] : [closed];
    for (const { aborted, reason } of signals) if (aborted) throw reason;
    const joined = this.elections.join(group);
    if (joined.candidate)
      return watchedAtStartup(
        this.context,
        joined.whenElected(...signals),
        () => `the leadership of "${group}"`,
      );
    throw new NotLeaderError(
      `This instance never leads "${group}": it is configured with candidate: false. Set candidate: true for this group.`,
      { group },
    );
  }

  /**
   * Resigns: the term's signals abort, `@OnDeposed` runs, and the next candidate takes over within milliseconds.
   * This instance becomes a candidate again after one `retry` interval.
   *
   * Resolves when the lock is released. Inside `@LeaderOnly` or `@OnElected` it resolves immediately, because the
   * lock is held until that method ends or `stepDownTimeout` passes.
   *
   * @returns false if this instance was not the leader
   */
  resign(group: string = DEFAULT_GROUP): Promise<boolean> {
    return this.elections.resign(group);
  }

  /**
   * Reads the current leader from the server; null if there is none.
   *
   * @throws LockUnavailableError if the server does not respond
   */
  whoLeads(group: string = DEFAULT_GROUP): Promise<Leader | null> {
    return this.elections.watcher(group).read();
  }

  /**
   * Emits the current leader and every change: local changes immediately, remote ones within one `retry`
   * interval. Emits no updates while the server is unresponsive.
   */
  leader$(group: string = DEFAULT_GROUP): Observable<Leader | null> {
    checkGroup(group);
    const { elections } = this;
    const changes = defer(() => (elections.closed.aborted ? EMPTY : elections.watcher(group).changes));
    return safeStream(changes, (error) => {
      this.logger.warn(`A listener of leader$ threw and remains subscribed: ${describeError(error).error}`);
      emitHandlerFailure(this.context, { kind: 'leader-listener', site: 'leader$', error });
    });
  }

  /**
   * Returns a function that runs `fn` only on the leader. Use it for callbacks that cannot be decorated, such
   * as a `CronJob` that every instance adds. A job that one request adds needs `JobService.schedule` instead.
   */
  wrap<A extends unknown[], T>(
    fn: (...args: A) => Promise<T> | T,
    group: string = DEFAULT_GROUP,
    options: LeaderWrapOptions = {},
  ): (...args: A) => Promise<T | undefined> {
    if (typeof fn !== 'function') throw new LockConfigurationError('wrap has no function to wrap.');
    options = readOptions('option of LeaderService.wrap', options, WRAP_OPTIONS);
    const onFollower = checkOnFollower(options.onFollower ?? 'skip', 'wrap');
    const site = fn.name || 'a wrapped function';
    this.join(group);
    this.context.skippableSites?.add(site);
    return (...args) => {
      // on the leader, the calls that `fn` makes decide whether the job run around it counts as skipped
      if (!this.elections.term(group)) runStorage.getStore()?.onGuardedCall?.(fn, fn);
      return this.runner.runJob({
        site,
        group,
        onFollower,
        body: async () => {
          const result = await runAsBoundary(() => fn(...args));
          return needsSubscriber(result) ? refuseObservable('LeaderService.wrap()') : result;
        },
      }) as Promise<T | undefined>;
    };
  }

  /** @internal Campaigns in the group from bootstrap on, for work that has no timer. */
  join(name: string): ElectionGroup {
    return this.addMethod(name, undefined, true);
  }

  /**
   * @internal Registers a leader-only method.
   *
   * @param joins whether this also makes the instance a candidate
   */
  addMethod(name: string, timer: MethodTimer | undefined, joins: boolean): ElectionGroup {
    const group = joins ? this.elections.join(name) : this.elections.group(name);
    group.work.addMethod(timer);
    return group;
  }

  /** @internal Notes a leader-only method whose schedule this process does not run. */
  addMethodWithoutScheduler(name: string, site: string): void {
    this.elections.group(name).work.withoutScheduler.add(site);
  }

  /**
   * @internal Registers a decorated election listener.
   *
   * @param joins whether this also makes the instance a candidate
   */
  listen(listener: ElectionListener, joins = true): void {
    const group = joins ? this.elections.join(listener.group) : this.elections.group(listener.group);
    group.listen(listener);
  }

  /** @internal Like `listen`, after startup: the listener is notified of a current term immediately. */
  listenLate(listener: ElectionListener): void {
    this.elections.join(listener.group).listen(listener, true);
  }

  /** @internal Calls `listener` with each instance that this service is injected into from now on. */
  onInjected(listener: (instance: object) => void): void {
    this.injectionListeners.add(listener);
  }

  /** @internal */
  [ON_INJECTED](instance: object): void {
    for (const listener of this.injectionListeners) listener(instance);
  }

  onApplicationBootstrap(): void {
    this.elections.start();
  }

  /**
   * Resigns in each group when its leader-only calls have ended, so that another instance takes over
   * immediately.
   */
  onModuleDestroy(): Promise<void> {
    // Nest 11 closes the application again if a signal arrives during shutdown; that call must wait too
    return (this.ending ??= this.context.shutdown.runStep(() => this.elections.close()));
  }
}
