/** Limits the concurrent requests to one lock server. */
import type { Clock } from '../../common/time/clock.js';
import type { Failure, Outcome } from './outcome.js';
import type { GroupCommit } from './group-commit.js';
import {
  notSent,
  RequestBacklog,
  type Progress,
  type QueuedRequest,
  type QueueTicket,
} from './request-backlog.js';

/** Without further requests, an outage counts as known for this long. Pending cleanups are retried more often. */
const OUTAGE_MEMORY_MS = 2_500;

/** The limiter of a server or of a key, as a request sees it. */
export type Limiter = Pick<RequestLimiter, 'enter' | 'leave' | 'withdraw' | 'progressOf'>;

/**
 * Bounds the requests in flight to one server and queues the rest locally, where they can still be cancelled or
 * overtaken. Requests that free server state have priority over new claims. Renewals and heartbeats bypass the limiter.
 *
 * While the demand exceeds the capacity, consecutive batchable requests share a slot, if the backend supports that.
 */
export class RequestLimiter {
  readonly groupCommit: GroupCommit | undefined;
  private inFlight = 0;
  /** The last request had an unknown outcome. */
  private isUnresponsive = false;
  /** Set until the server next responds. */
  private outage: { readonly error: Error; readonly atMs: number } | undefined;
  private lastSuccessAtMs = -Infinity;
  private denial: Failure | undefined;
  private readonly backlog: RequestBacklog;

  /**
   * @param capacity the maximum number of requests in flight
   * @param limitMs queued requests fail if the server completes nothing for this long
   * @param onCongestion called each time a long queue doubles
   */
  constructor(
    private readonly clock: Clock,
    readonly capacity: number,
    private readonly limitMs: number,
    onCongestion: (waiting: number, capacity: number) => void,
    createGroupCommit: (limiter: RequestLimiter) => GroupCommit | undefined,
  ) {
    this.groupCommit = createGroupCommit(this);
    this.backlog = new RequestBacklog(clock, limitMs, {
      progressAtMs: () => this.lastSuccessAtMs,
      onStall: (sinceMs) =>
        this.reject(notSent(`the lock server has completed no request for ${limitMs} ms`), sinceMs),
      onCongestion: (waiting) => onCongestion(waiting, capacity),
    });
  }

  get waiting(): number {
    return this.backlog.size;
  }

  /** The error of a recent request without a response, unless the server has responded since. */
  get knownOutage(): Error | undefined {
    const { outage } = this;
    return outage && this.clock.now() - outage.atMs < this.limitMs + OUTAGE_MEMORY_MS
      ? outage.error
      : undefined;
  }

  noteOutage(error: Error): void {
    this.outage = { error, atMs: this.clock.now() };
  }

  /**
   * Sends the request now or queues it.
   *
   * @param hasPriority true for a release, a cleanup or the retry of a claim that the server has queued
   * @returns the ticket, if the request was queued
   */
  enter(request: QueuedRequest, hasPriority: boolean, nowMs: number): QueueTicket | undefined {
    // A lone caller pays nothing for the rules below.
    if (this.inFlight === 0 && this.backlog.size === 0) {
      this.inFlight++;
      request.dispatch(nowMs);
      return undefined;
    }
    const batch = this.batchFor(request);
    const wouldOvertake = batch && (hasPriority ? this.backlog.prioritySize : this.waiting) > 0;
    if (wouldOvertake || !this.hasRoom(batch, this.capacity))
      return this.backlog.add(request, hasPriority, nowMs);
    this.dispatch(request, batch, nowMs);
    return undefined;
  }

  /** Takes a slot for a single request, if one is free. */
  tryEnter(): boolean {
    if (!this.hasRoom(undefined, this.capacity)) return false;
    this.inFlight++;
    return true;
  }

  /** Frees the slot of a completed request, or without an outcome, of one that was not sent after all. */
  leave(outcome: Outcome<unknown> | undefined): void {
    this.inFlight--;
    if (outcome) this.isUnresponsive = !outcome.ok && outcome.certainty === 'unknown';
    if (outcome && !outcome.ok && this.isUnresponsive) this.noteOutage(outcome.error);
    else if (outcome) this.outage = undefined;
    if (this.backlog.size === 0) return;
    const { isUnresponsive } = this;
    const nowMs = this.clock.now();
    if (outcome?.ok) this.lastSuccessAtMs = nowMs;
    if (outcome) this.denial = outcome.ok || isUnresponsive ? undefined : outcome;
    // An unresponsive server gets one request at a time, because each may leave state to clean up.
    this.dispatchQueued(isUnresponsive ? 1 : this.capacity, nowMs);
  }

  /** Cancels a queued request. */
  withdraw(ticket: QueueTicket): void {
    this.backlog.delete(ticket);
  }

  progressOf(ticket: QueueTicket): Progress {
    return this.backlog.progressOf(ticket);
  }

  /** Fails the requests that were queued up to `sinceMs`. A denial of the last request explains more than `failure`. */
  reject(failure: Failure, sinceMs = Infinity): void {
    this.backlog.reject(this.denial ?? failure, sinceMs);
  }

  /** Returns undefined if the request should be sent on its own. */
  private batchFor(request: QueuedRequest): GroupCommit | undefined {
    const { groupCommit } = this;
    if (!groupCommit || this.isUnresponsive) return undefined;
    const demand = this.inFlight + groupCommit.savedSlots + this.waiting;
    const isWanted = groupCommit.isOpen || demand > (groupCommit.threshold ?? this.capacity);
    return isWanted && request.isBatchable?.(groupCommit) ? groupCommit : undefined;
  }

  private hasRoom(batch: GroupCommit | undefined, capacity: number): boolean {
    const hasSlot = this.inFlight < capacity && this.groupCommit?.isSaturated !== true;
    return batch ? batch.isOpen || (hasSlot && batch.canOpen) : hasSlot;
  }

  private dispatch(request: QueuedRequest, batch: GroupCommit | undefined, nowMs: number): void {
    if (!batch?.isOpen) this.inFlight++;
    if (batch) request.dispatchInBatch?.(batch, nowMs);
    else request.dispatch(nowMs);
  }

  private dispatchQueued(capacity: number, nowMs: number): void {
    const { backlog } = this;
    for (let ticket = backlog.first; ticket; ticket = backlog.first) {
      const batch = this.batchFor(ticket.request);
      if (!this.hasRoom(batch, capacity)) break;
      backlog.start(ticket, (request) => this.dispatch(request, batch, nowMs));
    }
  }
}
