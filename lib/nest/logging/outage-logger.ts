/** Logs the start and end of lock server outages. */
import type { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/time/clock.js';
import type { LockEvent } from '../../core/telemetry/events.js';
import type { LogSink } from './log-sink.js';
import { LogThrottle } from './log-throttle.js';

/** Failures closer together than this belong to one outage. */
const OUTAGE_GAP_MS = 30_000;
/** Shorter durations are omitted from the message. */
const MIN_REPORTED_MS = 1_000;

/** Logs each outage and recovery once, however many operations notice it. Further failures go to the debug level. */
export class OutageLogger {
  /** The first failure of the current outage; undefined after a recovery. */
  private sinceMs: number | undefined;
  private lastFailureAtMs = -Infinity;
  /** When a broken connection was last logged, and when the unrecovered one broke. */
  private loggedAtMs = -Infinity;
  private brokenSinceMs: number | undefined;
  private readonly downSinceMs = new Map<string, number>();
  /** Simultaneous changes of several servers, batched into one line each. */
  private readonly wentDown: string[] = [];
  private readonly recovered: string[] = [];
  private readonly throttle: LogThrottle;

  constructor(
    private readonly clock: Clock,
    private readonly logger: LogSink,
  ) {
    this.throttle = new LogThrottle(clock, 0, 0, () => this.write());
  }

  /** Logs an unconfirmed operation. These come in bursts, so only the first is a warning. */
  unconfirmed(message: string): void {
    const isFirst = this.clock.now() - this.lastFailureAtMs >= OUTAGE_GAP_MS;
    this.recordFailure();
    if (isFirst) this.logger.warn(message);
    else this.logger.debug(message);
  }

  /** No cleanup is pending: the next failure starts a new outage, unless a server is still down. */
  settled(): void {
    if (this.downSinceMs.size === 0) this.lastFailureAtMs = -Infinity;
  }

  /** A connection broke or could not be established. */
  broken({ message, node }: BackendError): void {
    const nowMs = this.clock.now();
    const sinceMs = this.recordFailure();
    // a flapping connection would flood the log; `nodeDown` reports a server that stays down
    if (nowMs - this.loggedAtMs < OUTAGE_GAP_MS || this.downSinceMs.has(node ?? ''))
      return this.logger.debug(message);
    this.loggedAtMs = nowMs;
    this.brokenSinceMs ??= sinceMs;
    if (node !== undefined) this.downSinceMs.set(node, sinceMs);
    this.logger.warn(message);
  }

  nodeDown({ node, role, error }: Extract<LockEvent, { type: 'node-down' }>): void {
    const sinceMs = this.recordFailure();
    if (this.downSinceMs.has(node)) return;
    this.downSinceMs.set(node, sinceMs);
    this.wentDown.push(`${node} (${role}) is down: ${error}`);
    this.throttle.schedule();
  }

  nodeUp({ node, role }: Extract<LockEvent, { type: 'node-up' }>): void {
    const sinceMs = this.downSinceMs.get(node);
    this.downSinceMs.delete(node);
    this.sinceMs = this.brokenSinceMs = undefined;
    this.recovered.push(`${node} (${role}) is up again${this.since(sinceMs)}`);
    this.throttle.schedule();
  }

  /** All servers are up. */
  end(): void {
    const { brokenSinceMs } = this;
    this.sinceMs = this.brokenSinceMs = undefined;
    this.downSinceMs.clear();
    if (brokenSinceMs !== undefined)
      this.logger.log(`The lock server is responding again${this.since(brokenSinceMs)}.`);
  }

  private write(): void {
    const [wentDown, recovered] = [this.wentDown.splice(0), this.recovered.splice(0)];
    if (wentDown.length > 0) this.logger.warn(`The lock server ${wentDown.join('; the lock server ')}`);
    if (recovered.length > 0) this.logger.log(`The lock server ${recovered.join('; the lock server ')}.`);
  }

  /** Records a failure and returns when the outage began. */
  private recordFailure(): number {
    const nowMs = this.clock.now();
    if (this.sinceMs === undefined || nowMs - this.lastFailureAtMs >= OUTAGE_GAP_MS) this.sinceMs = nowMs;
    this.lastFailureAtMs = nowMs;
    return this.sinceMs;
  }

  private since(startMs = Infinity): string {
    const tookMs = this.clock.now() - startMs;
    return tookMs < MIN_REPORTED_MS ? '' : `, after ${Math.round(tookMs / 100) / 10} s`;
  }
}
