/** Decides whether a once-per-key call runs or is a duplicate. */
import { AsyncResource } from 'node:async_hooks';
import { forgetAbort, onceAborted, withAnySignal } from '../../common/async/abort.js';
import { Backoff } from '../../common/time/backoff.js';
import type { Clock } from '../../common/time/clock.js';
import { LockTimeoutError, quote } from '../../common/errors/errors.js';
import { pause, setResponseTimer } from '../../common/time/timeouts.js';
import type { AcquireResult } from '../../core/acquire/acquire-failure.js';
import { isInScopeOf } from '../../core/context/context.js';
import { HeldLease } from '../../core/lease/lease.js';
import type { OnceMarkers } from '../../core/server/once-markers.js';
import { remainingWaitMs, type ResolvedLockOptions } from '../../core/input/options.js';
import type { LockSteps } from '../lock-steps.js';
import { ownTransactions, waitingTransactions } from './caller-transactions.js';
import type { OnceAttempt } from './once-attempt.js';
import type { LockCall } from '../../core/input/lock-call.js';

/** The delays between the polls of a duplicate that waits for a running call. */
const POLL_BACKOFF = { initialMs: 20, maxMs: 250 };
/** How long a call whose wait has ended may take for a last look at the marker. */
const LAST_READ_MS = 200;

/** The lease under which the work may run, or the reason why it may not. */
type Entry = AcquireResult | 'duplicate';

interface Waiter {
  /** Aborts when the call is known to be a duplicate. */
  readonly duplicate: AbortController;
  /** Its async context. Which transactions it is a part of may become clear only while it waits. */
  readonly context: AsyncResource;
  /** Whether it wants the lock only to write the marker of finished work. */
  readonly isMarking: boolean;
}

/** The calls of this process for one key. */
interface KeyState {
  readonly waiters: Set<Waiter>;
  attempt?: OnceAttempt | undefined;
  /** Set from a success until its marker is confirmed or given up, because the server may not know of it yet. */
  unmarked?: { readonly untilMs: number } | undefined;
  /** The read in flight, which concurrent calls share. */
  read?: Promise<void> | undefined;
  polling?: AbortController | undefined;
}

/**
 * A call reads the marker and, if there is none, waits in the lock's queue, which wakes it when the running call fails.
 * A success wakes no one on the server, because the key stays busy, so each process with waiters also polls the marker.
 */
export class OnceGate {
  private readonly states = new Map<string, KeyState>();

  constructor(
    private readonly clock: Clock,
    private readonly markers: Pick<OnceMarkers, 'isDone'>,
    private readonly acquire: LockSteps['acquire'],
  ) {}

  /**
   * @param isMarking true to write the marker of finished work, which only a marker on the server makes a duplicate
   * @throws LockTimeoutError if the running call cannot end before this one
   */
  async enter(key: string, options: ResolvedLockOptions, call: LockCall, isMarking = false): Promise<Entry> {
    if (!isMarking && this.isFinished(key)) return 'duplicate';
    const state = this.stateOf(key);
    const duplicate = new AbortController();
    const waiter = { duplicate, context: new AsyncResource('nestjs-interlock.once'), isMarking };
    let entry: Entry;
    state.waiters.add(waiter);
    try {
      if (state.attempt && isRepeatedBy(state.attempt, waiter)) return 'duplicate';
      if (state.attempt && dependsOnCaller(state.attempt)) throw selfWaitError(key);
      entry = await withAnySignal([options.signal, duplicate.signal], (signal) =>
        this.readAndAcquire(key, state, { ...options, signal }, call, duplicate.signal),
      );
    } finally {
      state.waiters.delete(waiter);
      this.forgetIfIdle(key, state);
    }
    if (isMarking || !this.isFinished(key)) return entry;
    // The grant crossed the end of a call that had lost its lock.
    if (entry instanceof HeldLease) await entry[Symbol.asyncDispose]();
    return 'duplicate';
  }

  onStart(key: string, attempt: OnceAttempt): void {
    this.stateOf(key).attempt = attempt;
  }

  /** Answers the waiters in the attempt's own transactions, which would otherwise hold up the commit. */
  onAwaitingCommit(key: string, attempt: OnceAttempt): void {
    this.answer(key, (waiter) => isRepeatedBy(attempt, waiter));
  }

  /** Turns away the calls of this process until the returned function is called, and for at most `withinMs`. */
  onSuccess(key: string, withinMs: number): () => void {
    const state = this.stateOf(key);
    const unmarked = (state.unmarked = { untilMs: this.clock.now() + withinMs });
    this.answer(key, ({ isMarking }) => !isMarking);
    return () => {
      if (state.unmarked !== unmarked) return;
      state.unmarked = undefined;
      this.forgetIfIdle(key, state);
    };
  }

  /** @param isMarked whether the server has confirmed the marker */
  onEnd(key: string, attempt: OnceAttempt, isMarked: boolean): void {
    const state = this.stateOf(key);
    if (state.attempt === attempt) state.attempt = undefined;
    if (isMarked) this.answer(key, () => true);
    this.forgetIfIdle(key, state);
  }

  private isFinished(key: string): boolean {
    const unmarked = this.states.get(key)?.unmarked;
    return unmarked !== undefined && this.clock.now() < unmarked.untilMs;
  }

  private async readAndAcquire(
    key: string,
    state: KeyState,
    options: ResolvedLockOptions & { readonly signal: AbortSignal },
    call: LockCall,
    isDuplicate: AbortSignal,
  ): Promise<Entry> {
    const { clock } = this;
    const { signal, waitMs } = options;
    const startMs = clock.now();
    // A single attempt has no deadline other than the call timeout.
    const read = (limitMs: number): Promise<void> =>
      this.readWithin(key, state, signal, waitMs === 0 ? Infinity : limitMs);
    await read(waitMs);
    if (isDuplicate.aborted) return 'duplicate';
    // A single attempt must not wait for a second call timeout after the read's.
    const failsFast = call.failsFast === true || waitMs === 0;
    const result = await this.acquire(
      key,
      { ...options, waitMs: remainingWaitMs(clock, startMs, options) },
      { namespace: 'once', onQueued: () => void this.poll(key, state), ...call, failsFast },
    );
    if (result instanceof HeldLease) return result;
    if (result.verdict.kind === 'busy') await read(LAST_READ_MS);
    return isDuplicate.aborted ? 'duplicate' : { ...result, waitedMs: clock.now() - startMs };
  }

  /** Resolves when the marker has been read, the limit has passed or the signal aborts. */
  private readWithin(key: string, state: KeyState, signal: AbortSignal, limitMs: number): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    const response = this.read(key, state);
    return new Promise((resolve) => {
      const end = (): void => {
        timer?.clear();
        forgetAbort(signal, end);
        resolve();
      };
      const timer = limitMs === Infinity ? undefined : setResponseTimer(this.clock, end, limitMs);
      onceAborted(signal, end);
      response.then(end, end);
    });
  }

  /** Answers all waiters if the marker exists. It cannot while a call of this process holds the key. */
  private read(key: string, state: KeyState): Promise<void> {
    if (state.attempt?.holdsKey) return Promise.resolve();
    return (state.read ??= this.markers.isDone(key).then((isDone) => {
      state.read = undefined;
      if (isDone) this.answer(key, () => true);
    }));
  }

  private async poll(key: string, state: KeyState): Promise<void> {
    if (state.polling) return;
    const { signal } = (state.polling = new AbortController());
    const backoff = new Backoff(POLL_BACKOFF);
    while (!signal.aborted) {
      await this.read(key, state);
      await pause(this.clock, backoff.nextMs(), signal);
    }
  }

  private answer(key: string, isDuplicate: (waiter: Waiter) => boolean): void {
    // In reverse, or each waiter would send a claim as it becomes the head of the local wait queue.
    const waiters = [...(this.states.get(key)?.waiters ?? [])].reverse();
    for (const waiter of waiters) if (isDuplicate(waiter)) waiter.duplicate.abort();
  }

  private stateOf(key: string): KeyState {
    const state = this.states.get(key) ?? { waiters: new Set() };
    this.states.set(key, state);
    return state;
  }

  private forgetIfIdle(key: string, state: KeyState): void {
    if (state.waiters.size > 0) return;
    state.polling?.abort();
    state.polling = undefined;
    if (!state.attempt && !state.unmarked) this.states.delete(key);
  }
}

/** Whether the attempt's work has returned, and commits or rolls back together with the waiter. */
function isRepeatedBy({ awaitsCommit, uncommitted }: OnceAttempt, { context }: Waiter): boolean {
  if (!awaitsCommit) return false;
  const transactions = context.runInAsyncScope(ownTransactions);
  return [...uncommitted].every((transaction) => transactions.includes(transaction));
}

/** Whether the caller is a part of the attempt's work, or has suspended a transaction that it awaits. */
function dependsOnCaller({ lease, uncommitted }: OnceAttempt): boolean {
  return isInScopeOf(lease) || waitingTransactions().some((transaction) => uncommitted.has(transaction));
}

function selfWaitError(key: string): LockTimeoutError {
  return new LockTimeoutError(
    `The first call for ${quote(key)} cannot end before this one, which is inside its work or has suspended its transaction. This call did not run. Use another key, or detached() if nothing awaits this call.`,
    { key, waitedMs: 0 },
  );
}
