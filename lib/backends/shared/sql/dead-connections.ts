import type { Clock } from '../../../common/time/clock.js';
import { TimeoutQueue, type QueuedTimeout } from '../../../common/time/timeout-queue.js';
import { SUSPECT_AFTER_MS } from '../connection/stall-limit.js';

interface Request {
  readonly sentAtMs: number;
  readonly timeout: QueuedTimeout;
}

/**
 * Finds the pooled connections that a firewall has dropped silently, or that a failover has left on the old primary.
 * They usually fail together, and each would cost a caller one timeout or refusal.
 */
export class DeadConnections<Connection extends object> {
  /** The requests in flight, oldest first. */
  private readonly busy = new Map<Connection, Request>();
  private readonly timeouts: TimeoutQueue;
  private readonly answeredAtMs = new WeakMap<Connection, number>();
  private lastAnswerMs = -Infinity;
  /** The send time of the latest request that stalled. */
  private stalledAtMs = -Infinity;
  private demotedAtMs = -Infinity;

  /**
   * @param capacity the size of the pool
   * @param limitMs how long a full pool may get no response at all
   */
  constructor(
    private readonly clock: Clock,
    private readonly capacity: number,
    private readonly limitMs: number,
  ) {
    this.timeouts = new TimeoutQueue(clock, SUSPECT_AFTER_MS);
  }

  /** Returns the time. */
  onSent(connection: Connection): number {
    const sentAtMs = this.clock.now();
    const timeout = this.timeouts.add(() => (this.stalledAtMs = sentAtMs), sentAtMs);
    this.busy.set(connection, { sentAtMs, timeout });
    return sentAtMs;
  }

  onAnswered(connection: Connection): void {
    // a connection that is returned unused has proven nothing
    if (!this.forget(connection)) return;
    this.lastAnswerMs = this.clock.now();
    this.answeredAtMs.set(connection, this.lastAnswerMs);
  }

  /** Call when a request ends with its connection closed. */
  onClosed(connection: Connection): void {
    this.forget(connection);
  }

  /** Call when the server has turned out to be read-only. After a failover, only new connections reach the primary. */
  onDemoted(): void {
    this.demotedAtMs = this.clock.now();
  }

  /** Whether an idle connection has not been used since a request on another one stalled or found the server demoted. */
  isSuspect(connection: Connection): boolean {
    return (this.answeredAtMs.get(connection) ?? Infinity) <= Math.max(this.stalledAtMs, this.demotedAtMs);
  }

  /** Returns a connection to close, if stalled requests occupy the whole pool. */
  takeBlocking(): Connection | undefined {
    const [oldest] = this.busy.size < this.capacity ? [] : this.busy;
    if (!oldest) return undefined;
    const [connection, { sentAtMs }] = oldest;
    const silentMs = this.clock.now() - Math.max(sentAtMs, this.lastAnswerMs);
    if (sentAtMs > this.stalledAtMs || silentMs < this.limitMs) return undefined;
    this.forget(connection);
    return connection;
  }

  /** Clears the timer. */
  close(): void {
    for (const connection of this.busy.keys()) this.forget(connection);
    this.timeouts.close();
  }

  private forget(connection: Connection): boolean {
    const request = this.busy.get(connection);
    if (request) this.timeouts.delete(request.timeout);
    return this.busy.delete(connection);
  }
}
