import { forgetAbort, onceAborted } from '../../common/abort.js';
import { LockConfigurationError, LockError, quote } from '../../common/errors.js';
import type { KeyList } from '../../common/key.js';
import { replyOf, type AcquireFailure, type AcquireReply } from '../acquire/acquire-failure.js';
import type { Acquirer } from '../acquire/acquirer.js';
import { currentScope, holdInScope, type Scope } from '../context/context.js';
import { HeldLease } from '../lease/lease.js';
import { remainingWaitMs, type ResolvedLockOptions } from '../input/options.js';
import type { ResolvedSettings } from '../input/settings.js';
import { withCallSite, type UsageWarnings } from '../input/usage-warnings.js';
import { Attempt, type AttemptContext } from './attempt.js';
import { explainFailure, limitListenerWait } from './blocked-caller.js';
import { callerContext } from './caller-context.js';
import { Caller } from './caller.js';
import { HazardDetector } from './hazard-detector.js';
import { LockOwners } from './lock-owners.js';
import { manualTransactionOf, unscopedManualTransactions } from './manual-transaction.js';
import { enclosingRequestScopes, findRunningScope } from './request-scope.js';
import { SharingWarnings } from './sharing-warnings.js';
import { contains, TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';

type Result = HeldLease | AcquireFailure;

/**
 * Acquires keys for callers inside a locked call or a boundary: shares the locks that those have, in turn, and hands
 * each new lease to the boundaries that retain it. See docs/contributing/boundaries.md.
 */
export class LeaseSharing {
  private readonly context: AttemptContext;
  private readonly hazards: HazardDetector;

  constructor(
    private readonly service: object,
    private readonly settings: Pick<ResolvedSettings, 'clock' | 'strict'>,
    private readonly acquirer: Acquirer,
    usage: UsageWarnings,
  ) {
    const warnings = new SharingWarnings(usage);
    this.context = { settings, acquirer, warnings, atServer: new WeakMap() };
    this.hazards = new HazardDetector(service, settings, warnings);
  }

  obtain(wanted: KeyList, options: ResolvedLockOptions): Promise<AcquireReply> {
    const isAlone =
      options.holdUntil === undefined &&
      !(currentScope() ?? findRunningScope() ?? callerContext()) &&
      unscopedManualTransactions().length === 0;
    if (isAlone || options.lasting) return this.acquirer.obtain(wanted, options);
    return this.obtainInside(wanted, options);
  }

  private async obtainInside(wanted: KeyList, given: ResolvedLockOptions): Promise<AcquireReply> {
    const { service } = this;
    const { clock, strict } = this.settings;
    const mayWarn =
      callerContext() !== undefined ||
      enclosingRequestScopes().some(({ manualTransactions }) => manualTransactions?.size) ||
      wanted.some(({ key }) => holdInScope(service, key));
    const options = mayWarn ? withCallSite(given, service) : given;
    const caller = new Caller(service, options, strict);
    if (options.call) options.call.enclosing = caller;
    // A transaction outside any request is a sufficient boundary.
    if (options.holdUntil === 'request' && caller.retainers.length + caller.inferred.boundaries.length === 0)
      throw noRequestScope(wanted[0].name);
    this.noteTransactions(wanted, caller);
    this.hazards.checkCall(wanted, caller);
    const result = await limitListenerWait(service, clock, wanted, caller, (terms) =>
      this.attemptUntilSettled(wanted, caller, terms),
    );
    return replyOf(result instanceof HeldLease ? result : explainFailure(service, result, caller, strict));
  }

  private noteTransactions(wanted: KeyList, { transactions, inferred }: Caller): void {
    for (const { keys } of [...transactions, ...inferred.certain.map(({ transaction }) => transaction)])
      for (const { name } of wanted) keys.add(name);
    for (const transaction of transactions) {
      const manual = manualTransactionOf(transaction);
      if (!manual) continue;
      manual.noteDirectCaller();
      // The earlier callers that had nothing to do with it ran beside it. Their locks could deadlock it with a sibling.
      if (this.settings.strict) void TransactionBoundaries.of(transaction).assumed.release();
    }
  }

  private async attemptUntilSettled(
    wanted: KeyList,
    caller: Caller,
    given: ResolvedLockOptions,
  ): Promise<Result> {
    const { clock } = this.settings;
    const startMs = clock.now();
    for (let options = given; ; options = { ...given, waitMs: remainingWaitMs(clock, startMs, given) }) {
      const attempt = new Attempt(this.context, caller, options);
      const stopWatching = this.watch(attempt, wanted, caller, options.signal);
      try {
        const terms = { ...options, signal: attempt.signal };
        const result = (await this.acquirer.obtain(wanted, terms, (named) => attempt.share(named))).take();
        // With shared locks and permits, a sibling may have been granted the key at the same time.
        if (result instanceof HeldLease) for (const { key } of attempt.claimed) attempt.restartIfShared(key);
        if (!attempt.isRestarted && !(result instanceof HeldLease)) return result;
        if (!(result instanceof HeldLease)) continue;
        const refusal = refusalOf(caller, result);
        if (!refusal && !attempt.isRestarted) return this.accept(result, attempt, caller);
        await result[Symbol.asyncDispose]();
        if (refusal) throw refusal;
      } finally {
        stopWatching();
        attempt.end();
      }
    }
  }

  /** Passes on the caller's abort, and restarts when the caller turns out to be in the transaction that has a key. */
  private watch(
    attempt: Attempt,
    wanted: KeyList,
    caller: Caller,
    signal: AbortSignal | undefined,
  ): () => void {
    const { inferred } = caller;
    const abort = (): void => attempt.abort(signal?.reason);
    const recheck = (): void => {
      const retained = inferred.certain.map(({ transaction }) =>
        TransactionBoundaries.of(transaction).confirmed.holdsOf(this.service),
      );
      if (wanted.some(({ key }) => retained.some((holds) => holds?.has(key)))) attempt.restart();
    };
    const rivals = inferred.candidates.length > 1 ? inferred.candidates : [];
    for (const { watchers } of rivals) watchers.add(recheck);
    if (signal?.aborted) abort();
    else if (signal) onceAborted(signal, abort);
    return () => {
      for (const { watchers } of rivals) watchers.delete(recheck);
      if (signal) forgetAbort(signal, abort);
    };
  }

  /** Makes the lease an owner of its locks, and hands it to its boundaries. */
  private accept(lease: HeldLease, attempt: Attempt, caller: Caller): HeldLease {
    const { inferred, options } = caller;
    this.hazards.watchLease(lease, attempt, caller);
    for (const owners of attempt.entered) owners.transfer(attempt, lease);
    const retainers = caller.retainers.filter(({ isOpen }) => isOpen);
    const mayBeInferred =
      this.settings.strict &&
      options.holdUntil !== 'return' &&
      inferred.candidates.length + inferred.inherited.length > 0;
    if (retainers.length === 0 && !mayBeInferred) return lease;

    const holders = new Map([...lease.holdsByKey.keys()].map((key) => [key, caller.holdersOf(key)]));
    const retain = (boundary: AnyBoundary): void => this.retain(boundary, lease, holders, attempt);
    for (const [key, hold] of lease.holdsByKey) {
      const owners = LockOwners.of(hold);
      if (owners.add(lease, holders.get(key) ?? [])) lease.onEnd(() => owners.remove(lease));
    }
    retainers.forEach(retain);
    if (mayBeInferred) lease.beforeEnd(() => inferred.retainersOf(lease).forEach(retain));
    return lease;
  }

  /** @param holders the calls around the lease's call that hold each key */
  private retain(
    boundary: AnyBoundary,
    lease: HeldLease,
    holders: ReadonlyMap<string, readonly Scope[]>,
    own: Attempt,
  ): void {
    boundary.retain(this.service, lease);
    for (const [key, hold] of lease.holdsByKey) {
      const owners = LockOwners.of(hold);
      const around = (holders.get(key) ?? []).filter(({ open }) => open);
      // The rest of the boundary can reach the lock from now on, but must not enter while these calls are using it.
      owners.addCalls(around);
      const outside = around.filter((holder) => !contains(boundary, holder));
      if (owners.add(boundary, outside)) boundary.onRelease(() => owners.remove(boundary));
      for (const attempt of this.context.atServer.get(boundary)?.get(key) ?? [])
        if (attempt !== own) attempt.restartIfShared(key);
    }
  }
}

/** Returns the error for a lease that the caller's request can no longer retain. */
function refusalOf({ request }: Caller, { key }: HeldLease): LockError | undefined {
  if (!request) return undefined;
  if (!request.isOpen) return noRequestScope(key);
  return request.hasUntrackedWork?.() ? cancelledRequest(key) : undefined;
}

function noRequestScope(key: string): LockConfigurationError {
  return new LockConfigurationError(
    `Could not lock ${quote(key)} with holdUntil: 'request': no request or message handler is active, so the code was not run. Wrap the whole unit of work in locks.scope(async () => …). If this is a handler, set requestScope: true on LockModule, and check with "npm ls @nestjs/core" that only one copy is installed.`,
    { key },
  );
}

function cancelledRequest(key: string): LockError {
  return new LockError(
    `Could not lock ${quote(key)} with holdUntil: 'request': the request timed out or was cancelled first, so the code was not run. Retry the request.`,
    { key },
  );
}
