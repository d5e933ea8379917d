/** Keeps the changes to each job in order, and retries those whose transaction has already committed. */
import { Backoff } from '../../common/time/backoff.js';
import { errorMessage, quote } from '../../common/errors/errors.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import { isRetryable } from '../../common/time/retry.js';
import { isSlowFailure } from '../../common/time/timeouts.js';
import { notSentAfter } from '../../core/backend-calls/request-lane.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { outsideOfRuns } from '../run-scope.js';

const RETRY_BACKOFF = { initialMs: 250, maxMs: 5_000 };
/** A much later write could undo a change that another process has made meanwhile. */
const MAX_PENDING_MS = 600_000;
const MAX_PENDING_CHANGES = 10_000;

/** A change whose caller can no longer be told of a failure. */
export interface CommittedChange {
  readonly job: string;
  /** The method of `JobService`. */
  readonly method: string;
  /** Must be idempotent. */
  readonly write: () => Promise<unknown>;
}

interface PendingChange extends CommittedChange {
  readonly sinceMs: number;
}

/**
 * A change calls `throwIfOverdue` before its first request. That throws if the change had waited for `callTimeout` when
 * an earlier one stalled, so that the timeouts of one job's changes do not add up.
 */
type Change<T> = (throwIfOverdue: () => void) => Promise<T>;

/** The unfinished operations on one job. */
interface Chain {
  tail?: Promise<unknown>;
  /** The latest slow failure. */
  stall?: { readonly error: unknown; readonly atMs: number };
}

/** A removal that was written late would end the next registration, so no change overtakes an earlier one. */
export class ChangeQueue {
  private readonly chains = new Map<string, Chain>();
  /** The committed changes that are not written yet, by job, oldest first. */
  private readonly pending = new Map<string, PendingChange[]>();
  private pendingCount = 0;
  private isClosed = false;
  private readonly backoff = new Backoff(RETRY_BACKOFF);
  private readonly loop: PollLoop;

  constructor(
    private readonly context: RuntimeContext,
    private readonly logError: (message: string) => void,
  ) {
    this.loop = new PollLoop({ clock: context.clock, poll: () => this.retry(), inScope: outsideOfRuns });
  }

  /** Runs after the earlier changes to the job. Fails if a committed one still cannot be written. */
  inCallOrder<T>(job: string, change: () => Promise<T>): Promise<T> {
    return this.withLocalEffect(job, (throwIfOverdue) => {
      throwIfOverdue();
      return change();
    });
  }

  /** Like {@link inCallOrder}, for a change that takes effect in this process even during an outage. */
  withLocalEffect<T>(job: string, change: Change<T>): Promise<T> {
    return this.serialized(job, (throwIfOverdue) => {
      if (!this.pending.has(job)) return change(throwIfOverdue);
      throwIfOverdue();
      return this.writePending(job).then(() => change(throwIfOverdue));
    });
  }

  hasCommitted(job: string): boolean {
    return this.pending.has(job);
  }

  /** Waits only for committed changes, so that concurrent calls do not add up their timeouts. */
  afterCommitted<T>(job: string, change: () => Promise<T>): Promise<T> {
    return this.pending.has(job) ? this.inCallOrder(job, change) : change();
  }

  /** Resolves after the first attempt, and never rejects. */
  async addCommitted(change: CommittedChange): Promise<void> {
    const { job, method } = change;
    const { clock, log } = this.context;
    const entry = { ...change, sinceMs: clock.now() };
    try {
      await this.serialized(job, (throwIfOverdue) => {
        const changes = this.pending.get(job) ?? [];
        changes.push(entry);
        this.pending.set(job, changes);
        this.pendingCount++;
        throwIfOverdue();
        return this.writePending(job);
      });
    } catch (error) {
      if (this.isClosed || this.pendingCount > MAX_PENDING_CHANGES)
        return this.drop(entry, errorMessage(error));
      log.warn(
        `Could not ${method} the job ${quote(job)} after its transaction had committed; retrying: ${errorMessage(error)}`,
        error,
      );
      this.loop.wakeWithin(RETRY_BACKOFF.initialMs);
    }
  }

  /** Makes a last attempt, and logs the changes that remain. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.loop.close();
    await this.retry();
  }

  private async serialized<T>(job: string, change: Change<T>): Promise<T> {
    const chain = this.chains.get(job) ?? {};
    const queuedAtMs = this.context.clock.now();
    const run = (): Promise<T> => this.run(chain, queuedAtMs, change);
    const result = chain.tail?.then(run, run) ?? run();
    chain.tail = result;
    this.chains.set(job, chain);
    try {
      return await result;
    } finally {
      if (chain.tail === result) this.chains.delete(job);
    }
  }

  private async run<T>(chain: Chain, queuedAtMs: number, change: Change<T>): Promise<T> {
    const { clock, server } = this.context;
    const { callTimeoutMs } = server.settings;
    const { stall } = chain;
    const startedAtMs = clock.now();
    try {
      return await change(() => {
        if (stall && stall.atMs - queuedAtMs >= callTimeoutMs) throw notSentAfter(stall.error);
      });
    } catch (error) {
      const atMs = clock.now();
      if (isRetryable(error) && isSlowFailure(atMs - startedAtMs, callTimeoutMs))
        chain.stall = { error, atMs };
      throw error;
    }
  }

  /** @throws the error of a change that stays pending */
  private async writePending(job: string): Promise<void> {
    for (const change of this.pending.get(job) ?? []) {
      try {
        await change.write();
        this.forget(change);
      } catch (error) {
        const isExpired = this.context.clock.now() - change.sinceMs >= MAX_PENDING_MS;
        if (isRetryable(error) && !isExpired) throw error;
        this.drop(change, errorMessage(error));
      }
    }
  }

  /** Returns the delay until the next attempt. */
  private async retry(): Promise<number> {
    const attempts = [...this.pending.keys()].map((job) =>
      this.serialized(job, () => this.writePending(job)).catch((error: unknown) => {
        if (this.isClosed)
          for (const change of this.pending.get(job) ?? []) this.drop(change, errorMessage(error));
      }),
    );
    await Promise.all(attempts);
    if (this.pending.size > 0) return this.backoff.nextMs();
    this.backoff.reset();
    return Infinity;
  }

  private drop(change: PendingChange, why: string): void {
    if (!this.forget(change)) return;
    this.logError(
      `Could not ${change.method} the job ${quote(change.job)}, although its transaction has committed; repeat the call: ${why}`,
    );
  }

  /** @returns whether it was still pending */
  private forget(change: PendingChange): boolean {
    const before = this.pending.get(change.job) ?? [];
    const rest = before.filter((other) => other !== change);
    this.pendingCount -= before.length - rest.length;
    if (rest.length > 0) this.pending.set(change.job, rest);
    else this.pending.delete(change.job);
    return rest.length < before.length;
  }
}
