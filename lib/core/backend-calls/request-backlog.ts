/** The unsent requests of a limiter. */
import { AsyncResource } from 'node:async_hooks';
import type { Clock, Timer } from '../../common/time/clock.js';
import { LinkedList, type Link } from '../../common/collections/linked-list.js';
import { BackendError } from '../../spi/backend-error.js';
import type { Batch, GroupCommit } from './group-commit.js';
import { TIMEOUT_DEFERRAL_MS } from '../../common/time/timeouts.js';
import type { Failure } from './outcome.js';

/** Congestion is reported at this queue length and at each doubling. */
const CONGESTION_THRESHOLD = 1_000;
/** Deadlines closer together than this are handled in one pass. */
const TIMER_RESOLUTION_MS = 5;

/** A request that passes through a limiter. */
export interface QueuedRequest {
  /** Sends the request synchronously. The limiter's `leave` must be called with its outcome. */
  dispatch(nowMs: number): void;
  /** Called if the request will never be sent. */
  reject(failure: Failure): void;
  /** How long it may stay queued. Default: as long as the server makes progress. */
  readonly deadlineMs?: number;
  /** Called once the deadline has passed. */
  expireIfDue?(): void;
  /** Whether it can join a batch of many keys at this moment. */
  isBatchable?(batch: GroupCommit): boolean;
  /** Whether it can join a batch of its own key at this moment. */
  readonly joinsKeyBatch?: boolean;
  /** Replaces `dispatch` and adds one entry to the batch. The batch owns the slot, so `leave` must not be called. */
  dispatchInBatch?(batch: Batch, nowMs: number): void;
  /** True if a batch has skipped it, so that it has already waited in the queue once. */
  readonly wasSkipped?: boolean;
  /** A release precedes the other requests with priority. */
  readonly isRelease?: boolean;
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

/** The limiter that a backlog belongs to. */
export interface BacklogOwner {
  /** The last time at which requests were known to make progress. */
  progressAtMs(): number;
  /** Called when there was no progress for the time limit. Must reject the requests queued up to `sinceMs`. */
  onStall(sinceMs: number): void;
  /** Called each time a long queue doubles. */
  onCongestion(waiting: number): void;
}

/** Orders unsent requests by priority and then FIFO, and times them out with one timer. */
export class RequestBacklog {
  size = 0;
  private readonly releaseQueue = new LinkedList<QueueTicket>();
  private readonly priorityQueue = new LinkedList<QueueTicket>();
  private readonly skippedQueue = new LinkedList<QueueTicket>();
  private readonly normalQueue = new LinkedList<QueueTicket>();
  private readonly queues = [this.releaseQueue, this.priorityQueue, this.skippedQueue, this.normalQueue];
  private begun = 0;
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  /** When half of the limit was found to have passed without progress. A stall leaves the other half, as in a response timer. */
  private secondHalfAtMs = Infinity;
  private threshold = CONGESTION_THRESHOLD;

  /** @param limitMs how long requests stay queued without progress */
  constructor(
    private readonly clock: Clock,
    private readonly limitMs: number,
    private readonly owner: BacklogOwner,
  ) {}

  get prioritySize(): number {
    return this.releaseQueue.size + this.priorityQueue.size;
  }

  get first(): QueueTicket | undefined {
    return (
      this.releaseQueue.first ?? this.priorityQueue.first ?? this.skippedQueue.first ?? this.normalQueue.first
    );
  }

  add(request: QueuedRequest, hasPriority: boolean, nowMs: number): QueueTicket {
    const claims = request.wasSkipped ? this.skippedQueue : this.normalQueue;
    const urgent = request.isRelease ? this.releaseQueue : this.priorityQueue;
    const ticket = new QueueTicket(request, hasPriority ? urgent : claims, nowMs, this.begun, claims.size);
    ticket.queue.add(ticket);
    this.size++;
    this.wakeBy(Math.min(nowMs + this.limitMs / 2, request.deadlineMs ?? Infinity), nowMs);
    if (this.size >= this.threshold) {
      this.threshold *= 2;
      this.owner.onCongestion(this.size);
    }
    return ticket;
  }

  /** Removes a request, and sends it in its caller's async context. */
  start(ticket: QueueTicket, send: (request: QueuedRequest) => void): void {
    this.delete(ticket);
    if (ticket.queue === this.normalQueue) this.begun++;
    ticket.runInAsyncScope(send, undefined, ticket.request);
  }

  /** Returns false if the request has already left the queue. */
  delete(ticket: QueueTicket): boolean {
    const wasQueued = ticket.queue.delete(ticket);
    if (wasQueued) this.size--;
    if (this.size > 0) return wasQueued;
    this.threshold = CONGESTION_THRESHOLD;
    this.timer?.clear();
    this.timerAtMs = this.secondHalfAtMs = Infinity;
    return wasQueued;
  }

  progressOf({ begunBefore, ahead }: QueueTicket): Progress {
    return { begun: Math.min(ahead, this.begun - begunBefore), ahead };
  }

  /** Fails the requests that were queued up to `sinceMs`. */
  reject(failure: Failure, sinceMs = Infinity): void {
    for (const queue of this.queues) {
      for (const ticket of queue.toArray()) {
        if (ticket.sinceMs > sinceMs) break;
        // The failure handler of an earlier request may have withdrawn it.
        if (this.delete(ticket)) ticket.runInAsyncScope(() => ticket.request.reject(failure));
      }
    }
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
    const { limitMs, owner } = this;
    const progressAtMs = owner.progressAtMs();
    if (progressAtMs >= this.secondHalfAtMs) this.secondHalfAtMs = Infinity;
    if (nowMs >= this.secondHalfAtMs + limitMs / 2) owner.onStall(nowMs - limitMs);
    for (const { request } of this.claims())
      if ((request.deadlineMs ?? Infinity) <= nowMs) request.expireIfDue?.();
    // A second pass, because an expired waiter lets its successor queue.
    let nextMs = Infinity;
    for (const { request } of this.claims()) nextMs = Math.min(nextMs, request.deadlineMs ?? Infinity);
    const oldestMs = Math.min(...this.queues.map(({ first }) => first?.sinceMs ?? Infinity));
    const halfwayMs = Math.max(oldestMs, progressAtMs) + limitMs / 2;
    if (nowMs >= halfwayMs) this.secondHalfAtMs = Math.min(this.secondHalfAtMs, nowMs);
    nextMs = Math.min(
      nextMs,
      nowMs < halfwayMs ? halfwayMs : Math.max(halfwayMs, this.secondHalfAtMs) + limitMs / 2,
    );
    this.timerAtMs = Infinity;
    if (this.size > 0) this.wakeBy(Math.max(nextMs, nowMs + TIMER_RESOLUTION_MS), this.clock.now());
  }

  private claims(): QueueTicket[] {
    return this.skippedQueue.toArray().concat(this.normalQueue.toArray());
  }
}

/** The failure of a request that never left its queue. */
export function notSent(why: string): Failure {
  return {
    ok: false,
    certainty: 'denied',
    error: new BackendError(`it was not sent, because ${why}`, 'denied'),
  };
}
