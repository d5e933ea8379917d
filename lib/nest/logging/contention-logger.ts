/** Logs local contention for locks and for server requests. */
import type { LockEvent } from '../../core/telemetry/events.js';
import type { Clock } from '../../common/time/clock.js';
import { quote } from '../../common/errors/errors.js';
import type { LogSink } from './log-sink.js';
import { LogThrottle } from './log-throttle.js';

type ContentionEvent = Extract<LockEvent, { type: 'crowded' | 'congested' }>;

/** Waiters arrive in bursts, whose size is known only afterwards. */
const DELAY_MS = 1_000;
const INTERVAL_MS = 30_000;

/** Logs only the latest waiter count per key and interval. */
export class ContentionLogger {
  /** The latest event per key; '' is the request limiter's queue. */
  private readonly pending = new Map<string, ContentionEvent>();
  private readonly throttle: LogThrottle;

  constructor(
    clock: Clock,
    private readonly logger: Pick<LogSink, 'warn'>,
  ) {
    this.throttle = new LogThrottle(clock, DELAY_MS, INTERVAL_MS, () => this.write());
  }

  add(event: ContentionEvent): void {
    this.pending.set(event.type === 'crowded' ? event.key : '', event);
    this.throttle.schedule();
  }

  close(): void {
    this.throttle.flush();
  }

  private write(): void {
    for (const event of this.pending.values()) this.logger.warn(messageOf(event));
    this.pending.clear();
  }
}

function messageOf(event: ContentionEvent): string {
  if (event.type === 'crowded')
    return `${event.waiting} callers in this process are waiting for the lock ${quote(event.key)}. If contention keeps growing, shorten the critical section or use finer-grained keys.`;
  return `${event.waiting} requests are queued in this process for the lock server, which accepts ${event.room} at a time. Held locks are unaffected, but callers are delayed: reduce concurrency or, on a database, increase the pool size.`;
}
