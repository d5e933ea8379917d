/** Limits the concurrent requests to one lock server. */
import { AsyncResource } from 'node:async_hooks';
import { BackendError } from '../../spi/backend-error.js';
import type { Clock, Timer } from '../../common/clock.js';
import { LinkedList, type Link } from '../../common/linked-list.js';
import { TIMEOUT_DEFERRAL_MS, type Failure, type Outcome } from './outcome.js';
import type { GroupCommit } from './group-commit.js';

/** Congestion is reported at this queue length and at each doubling. */
const CONGESTION_THRESHOLD = 1_000;
/** Deadlines closer together than this are handled in one pass. */
const TIMER_RESOLUTION_MS = 5;

/** Without further requests, an outage counts as known for this long. Pending cleanups are retried more often. */
const OUTAGE_MEMORY_MS = 2_500;

/** A request that passes through a {@link RequestLimiter}. */
export interface QueuedRequest {
  /** Sends the request synchronously. The limiter's `leave` must be called with its outcome. */
  dispatch(nowMs: number): void;
  /** Called if the request will never be sent. */
  reject(failure: Failure): void;
  /** How long it may stay queued. Default: as long as the server makes progress. */
  readonly deadlineMs?: number;
  /** Called once the deadline has passed. */
  expireIfDue?(): void;
  /** Whether it can be a batch entry at this moment. */
  isBatchable?(batch: GroupCommit): boolean;
  /** Replaces `dispatch` and adds one entry to the batch. The batch owns the slot, so `leave` must not be called. */
  dispatchInBatch?(batch: GroupCommit, nowMs: number): void;
  /** True if a batch has skipped it, so that it has already waited in the queue once. */
  readonly wasSkipped?: boolean;
}

/** The progress of a request in the local request queue. */
export interface Progress {
  /** How many of the requests ahead of it have started. */
  readonly begun: number;
  readonly ahead: number;
}

/** A queue entry, which resumes its request in the caller's async context. */
export class QueueTicket extends AsyncResource implements Link<QueueTicket> {
  before: QueueTicket | undefined;
  after: QueueTicket | undefined;

  constructor(
    readonly request: QueuedRequest,
    readonly queue: LinkedList<QueueTicket>,
    readonly sinceMs: number,
    readonly begunBefore: number,
    readonly ahead: number,
  ) {
    super('nestjs-interlock.turn');
  }
}

/**
 * Bounds the requests in flight to one server and queues the rest locally, where they can still be cancelled or
 * overtaken. Requests that free server state have priority over new claims. Renewals and heartbeats bypass the limiter.
 *
 * While the demand exceeds the capacity, consecutive batchable requests share a slot, if the backend supports that.
 */
export class RequestLimiter {
  private readonly groupCommit: GroupCommit | undefined;
  private inFlight = 0;
  /** The last request had an unknown outcome. */
  private isUnresponsive = false;
  /** Set until the server next responds. */
  private outage: { readonly error: Error; readonly atMs: number } | undefined;
  private begun = 0;
  private lastSuccessAtMs = -Infinity;
  private denial: Failure | undefined;
  private readonly priorityQueue = new LinkedList<QueueTicket>();
  private readonly skippedQueue = new LinkedList<QueueTicket>();
  private readonly normalQueue = new LinkedList<QueueTicket>();
  private readonly queues = [this.priorityQueue, this.skippedQueue, this.normalQueue];
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  private threshold = CONGESTION_THRESHOLD;

  /**
   * @param capacity the maximum number of requests in flight
   * @param limitMs queued requests fail if the server completes nothing for this long
   * @param onCongestion called each time a long queue doubles
   */
  constructor(
    private readonly clock: Clock,
    private readonly capacity: number,
    private readonly limitMs: number,
    private readonly onCongestion: (waiting: number, capacity: number) => void,
    createGroupCommit: (limiter: RequestLimiter) => GroupCommit | undefined,
  ) {
    this.groupCommit = createGroupCommit(this);
  }

  get waiting(): number {
    return this.priorityQueue.size + this.skippedQueue.size + this.normalQueue.size;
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
    const batch = this.batchFor(request);
    const wouldOvertake = batch && (hasPriority ? this.priorityQueue.size : this.waiting) > 0;
    if (!wouldOvertake && this.hasRoom(batch, this.capacity)) {
      this.dispatch(request, batch, nowMs);
      return undefined;
    }
    const claims = request.wasSkipped ? this.skippedQueue : this.normalQueue;
    const queue = hasPriority ? this.priorityQueue : claims;
    const ticket = new QueueTicket(request, queue, nowMs, this.begun, claims.size);
    queue.add(ticket);
    this.wakeBy(Math.min(nowMs + this.limitMs, request.deadlineMs ?? Infinity), nowMs);
    if (this.waiting >= this.threshold) {
      this.threshold *= 2;
      this.onCongestion(this.waiting, this.capacity);
    }
    return ticket;
  }

  /** Frees the slot of a completed request, or without an outcome, of one that was not sent after all. */
  leave(outcome: Outcome<unknown> | undefined): void {
    this.inFlight--;
    if (outcome) this.isUnresponsive = !outcome.ok && outcome.certainty === 'unknown';
    if (outcome && !outcome.ok && this.isUnresponsive) this.noteOutage(outcome.error);
    else if (outcome) this.outage = undefined;
    if (this.waiting === 0) return;
    const { isUnresponsive } = this;
    const nowMs = this.clock.now();
    if (outcome?.ok) this.lastSuccessAtMs = nowMs;
    if (outcome) this.denial = outcome.ok || isUnresponsive ? undefined : outcome;
    // An unresponsive server gets one request at a time, because each may leave state to clean up.
    this.dispatchQueued(isUnresponsive ? 1 : this.capacity, nowMs);
  }

  /** Cancels a queued request. */
  withdraw(ticket: QueueTicket): void {
    ticket.queue.delete(ticket);
    if (this.waiting === 0) this.reset();
  }

  progressOf({ begunBefore, ahead }: QueueTicket): Progress {
    return { begun: Math.min(ahead, this.begun - begunBefore), ahead };
  }

  /** Fails all queued requests. */
  close(): void {
    this.rejectQueued(Infinity, 'the lock service is shutting down');
    this.reset();
  }

  /** Returns undefined if the request should be sent on its own. */
  private batchFor(request: QueuedRequest): GroupCommit | undefined {
    const { groupCommit } = this;
    if (!groupCommit || this.isUnresponsive) return undefined;
    const demand = this.inFlight + groupCommit.savedSlots + this.waiting;
    const isWanted = groupCommit.isOpen || demand > this.capacity;
    return isWanted && request.isBatchable?.(groupCommit) ? groupCommit : undefined;
  }

  private hasRoom(batch: GroupCommit | undefined, capacity: number): boolean {
    const hasSlot = this.inFlight < capacity;
    return batch ? batch.isOpen || (hasSlot && batch.canOpen) : hasSlot;
  }

  private dispatch(request: QueuedRequest, batch: GroupCommit | undefined, nowMs: number): void {
    if (!batch?.isOpen) this.inFlight++;
    if (batch) request.dispatchInBatch?.(batch, nowMs);
    else request.dispatch(nowMs);
  }

  private dispatchQueued(capacity: number, nowMs: number): void {
    for (;;) {
      const ticket = this.priorityQueue.first ?? this.skippedQueue.first ?? this.normalQueue.first;
      const batch = ticket && this.batchFor(ticket.request);
      if (!ticket || !this.hasRoom(batch, capacity)) break;
      ticket.queue.delete(ticket);
      if (ticket.queue === this.normalQueue) this.begun++;
      ticket.runInAsyncScope(() => this.dispatch(ticket.request, batch, nowMs));
    }
    if (this.waiting === 0) this.reset();
  }

  private reset(): void {
    this.threshold = CONGESTION_THRESHOLD;
    this.timer?.clear();
    this.timerAtMs = Infinity;
  }

  private wakeBy(atMs: number, nowMs: number): void {
    if (atMs >= this.timerAtMs) return;
    this.timer?.clear();
    this.timerAtMs = atMs;
    this.timer = this.clock.setTimer(this.wake, atMs - nowMs);
  }

  private readonly wake = (): void => {
    const nowMs = this.clock.now();
    this.timer = this.clock.setTimer(() => this.expire(nowMs), TIMEOUT_DEFERRAL_MS);
  };

  private expire(nowMs: number): void {
    const { limitMs } = this;
    if (nowMs - this.lastSuccessAtMs >= limitMs)
      this.rejectQueued(nowMs - limitMs, `the lock server has completed no request for ${limitMs} ms`);
    let nextMs = Infinity;
    for (const { first } of this.queues)
      if (first) nextMs = Math.min(nextMs, Math.max(first.sinceMs, this.lastSuccessAtMs) + limitMs);
    for (const { request } of this.skippedQueue.toArray().concat(this.normalQueue.toArray())) {
      const { deadlineMs = Infinity } = request;
      if (deadlineMs <= nowMs) request.expireIfDue?.();
      else nextMs = Math.min(nextMs, deadlineMs);
    }
    this.timerAtMs = Infinity;
    if (this.waiting > 0) this.wakeBy(Math.max(nextMs, nowMs + TIMER_RESOLUTION_MS), this.clock.now());
  }

  private rejectQueued(sinceMs: number, why: string): void {
    const error = new BackendError(`it was not sent, because ${why}`, 'denied');
    const failure = this.denial ?? { ok: false, certainty: 'denied', error };
    for (const queue of this.queues) {
      for (const ticket of queue.toArray()) {
        if (ticket.sinceMs > sinceMs) break;
        // The failure handler of an earlier request may have withdrawn it.
        if (queue.delete(ticket)) ticket.runInAsyncScope(() => ticket.request.reject(failure));
      }
    }
  }
}
