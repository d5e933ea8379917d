/** Mutual exclusion between reentrant calls that share a lease. */
import type { Clock } from '../../common/clock.js';
import { LockConfigurationError, LockError, quote } from '../../common/errors.js';
import type { KeyList, NamedKey } from '../../common/key.js';
import { forgetAbort, onceAborted } from '../../common/abort.js';
import { callSite, type UsageWarnings } from '../usage-warnings.js';
import { keysHeldByCaller, scopesHolding } from '../context.js';
import { HeldLease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../options.js';
import { replyOf, type AcquireFailure, type AcquireReply } from './acquire-failure.js';
import { findRequestScope, openRequestScopes, type RequestScope } from '../request-scope.js';
import type { Acquirer } from './acquirer.js';
import { EntryQueue } from './entry-queue.js';

/** A queue that a call has to pass for one key. */
interface Level {
  readonly key: string;
  readonly queue: EntryQueue;
  readonly serial: boolean;
  /** The request scopes between the call and the owner of the queue, innermost first. */
  readonly inner: readonly RequestScope[];
}

/** An acquisition in flight inside a request scope. */
interface Attempt {
  /** The keys that no enclosing call of its scope holds. */
  readonly wanted: readonly NamedKey[];
  waitingIn?: EntryQueue | undefined;
  /** Aborts with RESTART, or with the reason of the caller's signal. */
  readonly controller: AbortController;
}

const RESTART = Symbol('the request now holds the key');

/**
 * Orders acquisitions made inside a lock or a request scope. Calls that share a lease are one owner to the server, so
 * only this process can keep them apart.
 */
export class NestedEntries {
  /** By nesting level (the enclosing lease or request scope), then by key. */
  private readonly queues = new WeakMap<object, Map<string, EntryQueue>>();
  private readonly attempts = new WeakMap<RequestScope, Set<Attempt>>();

  constructor(
    private readonly service: object,
    private readonly clock: Clock,
    private readonly acquirer: Acquirer,
    private readonly warnings: UsageWarnings,
  ) {}

  async obtain(wanted: KeyList, options: ResolvedLockOptions): Promise<AcquireReply> {
    const request = options.holdUntil === 'request' ? requireRequestScope(wanted[0].name) : undefined;
    const scopes = options.lasting ? [] : openRequestScopes();
    if (scopes.length === 0) return replyOf(await this.enter(wanted, options, request));
    const startMs = this.clock.now();
    const { signal } = options;
    const controller = new AbortController();
    const unheld = wanted.filter(({ key }) => !this.isLockedWithin(scopes[0], key));
    const attempt: Attempt = { wanted: unheld, controller };
    const abort = (): void => controller.abort(signal?.reason);
    if (signal?.aborted) abort();
    else if (signal) onceAborted(signal, abort);
    for (const scope of scopes)
      this.attempts.set(scope, (this.attempts.get(scope) ?? new Set()).add(attempt));
    let result: HeldLease | AcquireFailure;
    try {
      result = await this.enter(wanted, { ...options, signal: controller.signal }, request, attempt);
    } finally {
      if (signal) forgetAbort(signal, abort);
      for (const scope of scopes) this.attempts.get(scope)?.delete(attempt);
    }
    if (controller.signal.reason === RESTART) {
      if (result instanceof HeldLease) await result[Symbol.asyncDispose]();
      if (request && !request.isOpen) throw noRequestScope(wanted[0].name);
      return this.obtain(wanted, { ...options, waitMs: this.remainingMs(startMs, options) });
    }
    if (request && result instanceof HeldLease) await this.retain(request, result);
    return replyOf(result);
  }

  /** Passes the queues of all keys, then acquires the keys. */
  private async enter(
    wanted: KeyList,
    options: ResolvedLockOptions,
    request: RequestScope | undefined,
    attempt: Pick<Attempt, 'waitingIn'> = {},
  ): Promise<HeldLease | AcquireFailure> {
    const { clock } = this;
    const entered: Level[] = [];
    const leave = (): void => entered.splice(0).forEach((level) => this.leave(level));
    const startMs = clock.now();
    let { waitMs } = options;
    try {
      for (const { key, name } of wanted) {
        for (const level of this.levelsOf(key, options, request)) {
          const { queue, serial } = level;
          if (queue.isBusy && serial) {
            attempt.waitingIn = queue;
            const isAdmitted = await queue.wait(clock, waitMs, options.signal);
            attempt.waitingIn = undefined;
            if (!isAdmitted) {
              leave();
              return await this.fail(name, clock.now() - startMs, options);
            }
            waitMs = this.remainingMs(startMs, options);
          } else {
            if (queue.isBusy) this.warnOfOverlap(name, options);
            queue.enter();
          }
          entered.push(level);
        }
      }
      const result = (await this.acquirer.obtain(wanted, { ...options, waitMs })).take();
      if (!(result instanceof HeldLease)) {
        leave();
        return { ...result, callerHolds: keysHeldByCaller(this.service) };
      }
      result.onEnd(leave);
      return result;
    } catch (error) {
      leave();
      throw error;
    }
  }

  /** The queues from the caller outwards to the holder of the key. Lazy, because the holder can change during a wait. */
  private *levelsOf(
    key: string,
    options: ResolvedLockOptions,
    request: RequestScope | undefined,
  ): Iterable<Level> {
    if (options.lasting) return;
    const [lock] = scopesHolding(this.service, key);
    if (lock && (!options.reentrant || lock.holds?.get(key)?.mode !== 'exclusive')) return;
    const inner: RequestScope[] = [];
    for (const scope of openRequestScopes()) {
      if (scope.encloses(lock?.request)) break;
      // Queue before the key is granted: a sibling that waited at the server would wait for the end of its own request.
      if (scope === request || this.queues.get(scope)?.has(key))
        yield { key, queue: this.queueOf(scope, key), serial: true, inner: [...inner] };
      if (this.retains(scope, key)) return;
      inner.push(scope);
    }
    if (!lock) return;
    const serial = options.reentrant === 'serial' || (request !== undefined && inner.includes(request));
    if (serial || options.mode === 'exclusive')
      yield { key, queue: this.queueOf(lock.lease, key), serial: serial || lock.serial === true, inner };
  }

  /** An inner scope that retains the key keeps the entry, so that its siblings wait for its commit. */
  private leave(level: Level): void {
    const retainer = level.inner.find((scope) => this.retains(scope, level.key));
    if (retainer) retainer.onRelease(() => this.leave(level));
    else level.queue.leave();
  }

  private isLockedWithin(scope: RequestScope | undefined, key: string): boolean {
    return scopesHolding(this.service, key).some((lock) => scope?.encloses(lock.request));
  }

  private retains(scope: RequestScope, key: string): boolean {
    return scope.holdsOf(this.service)?.has(key) === true;
  }

  private remainingMs(startMs: number, { waitMs }: ResolvedLockOptions): number {
    return waitMs === 0 ? 0 : Math.max(1, startMs + waitMs - this.clock.now());
  }

  private async retain(request: RequestScope, lease: HeldLease): Promise<void> {
    if (!request.isOpen) {
      await lease[Symbol.asyncDispose]();
      throw noRequestScope(lease.key);
    }
    if (request.hasUntrackedWork?.()) {
      await lease[Symbol.asyncDispose]();
      throw cancelledRequest(lease.key);
    }
    const added = [...lease.holdsByKey.keys()].filter((key) => !this.retains(request, key));
    request.retain(this.service, lease);
    for (const key of added) {
      const queue = this.queueOf(request, key);
      // Calls that started earlier would wait for the end of their own request, or share the key out of turn.
      for (const { wanted, waitingIn, controller } of this.attempts.get(request) ?? [])
        if (waitingIn !== queue && wanted.some((one) => one.key === key)) controller.abort(RESTART);
      // The rest of the request can share the key from now on, but not while an enclosing call is still using it.
      const enclosing = scopesHolding(this.service, key).findLast((lock) => request.encloses(lock.request));
      if (!enclosing) continue;
      queue.enter();
      enclosing.lease.onEnd(() => queue.leave());
    }
  }

  private queueOf(level: object, key: string): EntryQueue {
    const queues = this.queues.get(level) ?? new Map<string, EntryQueue>();
    const queue = queues.get(key) ?? new EntryQueue();
    this.queues.set(level, queues.set(key, queue));
    return queue;
  }

  private fail(name: string, waitedMs: number, options: ResolvedLockOptions): Promise<AcquireFailure> {
    const verdict: AcquireFailure['verdict'] = options.signal?.aborted
      ? { kind: 'aborted', reason: options.signal.reason as unknown }
      : { kind: 'busy', busy: {} };
    return this.acquirer.fail([], { name, waitedMs, verdict, heldLocally: true }, options);
  }

  private warnOfOverlap(name: string, { site = callSite(this.service) }: ResolvedLockOptions): void {
    this.warnings.once(
      `overlap ${site}`,
      `Two reentrant calls are inside the exclusive lock ${quote(name)} at the same time (${site}). Set reentrant: 'serial' on them or on LockModule to run them one at a time.`,
    );
  }
}

function requireRequestScope(name: string): RequestScope {
  const request = findRequestScope();
  if (request) return request;
  throw noRequestScope(name);
}

function noRequestScope(key: string): LockConfigurationError {
  return new LockConfigurationError(
    `Could not lock ${quote(key)} with holdUntil: 'request': no request or message handler is active, so the code was not run. Wrap the whole unit of work in locks.scope(async () => …).`,
    { key },
  );
}

function cancelledRequest(key: string): LockError {
  return new LockError(
    `Could not lock ${quote(key)} with holdUntil: 'request': the request timed out or was cancelled first, so the code was not run. Retry the request.`,
    { key },
  );
}
