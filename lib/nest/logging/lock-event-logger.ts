/** Writes lock events to the application log. */
import { describeError } from '../../common/errors/describe-error.js';
import { evictOldest } from '../../common/collections/evict-oldest.js';
import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/time/clock.js';
import { LockUnavailableError, quote } from '../../common/errors/errors.js';
import type { EventLog, LockEvent } from '../../core/telemetry/events.js';
import { BurstLogger } from './burst-logger.js';
import { ContentionLogger } from './contention-logger.js';
import { JobFailureLogger } from './job-failure-logger.js';
import { nestLogSink, type LogSink } from './log-sink.js';
import { LockLossLogger } from './lock-loss-logger.js';
import { MessageLogger } from './message-logger.js';
import { OutageLogger } from './outage-logger.js';
import { unitHint } from '../../core/input/duration-units.js';

/** An unreachable server may produce the same error every few milliseconds. */
const REPEAT_INTERVAL_MS = 30_000;
const MAX_MESSAGES = 100;

/** Logs each actionable event once. Simultaneous events share a line; an outage's consequences are debug lines. */
export class LockEventLogger implements EventLog {
  private readonly outage: OutageLogger;
  private readonly losses: LockLossLogger;
  private readonly contention: ContentionLogger;
  private readonly messages: MessageLogger;
  private readonly jobs: JobFailureLogger;
  private readonly longHolds: BurstLogger;
  private readonly markers: BurstLogger;
  /** Keys whose pending cleanup has been logged. */
  private readonly pendingCleanups = new Set<string>();
  /** When each warning was last logged, oldest first. */
  private readonly lastLogged = new Map<string, number>();
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    context: string,
    backendName?: string,
    private readonly logger: LogSink = nestLogSink(context),
  ) {
    this.outage = new OutageLogger(clock, this.logger);
    this.losses = new LockLossLogger(clock, this.logger, backendName);
    this.contention = new ContentionLogger(clock, this.logger);
    this.messages = new MessageLogger(clock, this.logger);
    this.jobs = new JobFailureLogger(clock, this.logger);
    this.longHolds = new BurstLogger(clock, (count, keys) =>
      this.warn(`${count} more locks have been held for many times their ttl: ${keys}.`),
    );
    this.markers = new BurstLogger(clock, (count, keys) =>
      this.warn(`The lock server did not confirm at once that ${count} more calls were done: ${keys}.`),
    );
  }

  write(event: LockEvent): void {
    switch (event.type) {
      case 'lost':
        return this.losses.add(event);
      case 'release-failed':
        return this.warn(event.error.message, event.error);
      case 'backend-error':
        return this.writeError(event.error);
      case 'data-lost':
        return this.error(event.error);
      case 'cleanup-owed':
        return this.writePendingCleanup(event.key, event.error);
      case 'cleanup-paid':
      case 'cleanup-expired':
        this.pendingCleanups.delete(event.key);
        if (this.pendingCleanups.size === 0) this.outage.settled();
        return;
      case 'node-down':
        return this.outage.nodeDown(event);
      case 'node-up':
        return this.outage.nodeUp(event);
      case 'skipped':
        return this.logger.debug(`${event.site} was skipped (${quote(event.key)}): ${event.why}.`);
      case 'renewed-late':
        return this.warnThrottled(
          'renewed-late',
          `The event loop was blocked for ${Math.round(event.lagMs)} ms, so the lock ${quote(event.key)} was renewed late; after its ttl of ${event.ttlMs} ms it would be lost. Move long computations into a worker thread, or increase ttl.${unitHint(event.ttlMs)}`,
        );
      case 'held-long':
        return this.longHolds.add({ source: event.pattern ?? '', name: quote(event.key) }, () =>
          this.warn(
            `The lock ${quote(event.key)} (fence ${event.fence}) has been held for ${Math.round(event.heldMs)} ms, many times its ttl of ${event.ttlMs} ms. If its release was forgotten, use @Locked or using; if the work is hanging, set atMost on @Locked and stop when currentLease().signal aborts.`,
          ),
        );
      case 'crowded':
      case 'congested':
        return this.contention.add(event);
      case 'cleanups-left':
        return this.warn(
          `The lock service shut down with ${event.count} cleanups pending; their entries on the lock server expire with their ttl.`,
        );
      case 'elected':
        return this.logger.log(`This instance now leads "${event.group}" (term ${event.term}).`);
      case 'deposed':
        return this.logger.log(`This instance no longer leads "${event.group}" (term ${event.term}).`);
      case 'job-failed':
        return this.jobs.add(event);
      case 'steered':
        return this.logger.log(
          `Console user ${quote(event.by)} ${event.done === undefined ? 'attempted' : 'performed'} ${event.action}: ${event.says}`,
        );
      case 'message-dead':
      case 'message-lost':
      case 'message-held-long':
        return this.messages.add(event);
      case 'handler-failed':
        // its feature logs it, with what happens next
        return;
      case 'message-pushed':
      case 'message-handled':
      case 'waiting':
      case 'acquired':
      case 'reentered':
      case 'busy':
      case 'unavailable':
      case 'aborted':
      case 'released':
        // the caller already knows
        return;
    }
  }

  /** @param cause the underlying error; only the first warning of an outage is logged as one */
  warn(message: string, cause?: unknown): void {
    if (cause instanceof LockUnavailableError) this.outage.unconfirmed(message);
    else this.logger.warn(message);
  }

  error(message: string): void {
    this.logger.error(message);
  }

  allWell(): void {
    this.outage.end();
  }

  close(): void {
    this.isClosed = true;
    this.losses.close();
    this.contention.close();
    this.messages.close();
    this.jobs.close();
    this.longHolds.flush();
    this.markers.flush();
  }

  listenerThrew(error: unknown): void {
    const message = `A listener of events$ threw and remains subscribed: ${describeError(error).error}`;
    this.warnThrottled(message, message);
  }

  /** @param why the evidence that other instances exist */
  warnLocalBackend(why: string): void {
    this.warn(
      `The locks are stored in this process's memory, and ${why}: other instances do not see them. Configure a backend on LockModule, such as redis(url), unless there is only one instance.`,
    );
  }

  /** Another instance can repeat the work before the retries end, so the key is logged even during an outage. */
  warnUnconfirmedMarker(site: string | undefined, key: string): void {
    this.markers.add({ source: site ?? '', name: quote(key) }, () =>
      this.warn(
        `The lock server has not confirmed that the call of ${site} for ${quote(key)} is done. That is being retried; until then, another instance may repeat its work.`,
      ),
    );
    // The process may exit before a summary is due.
    if (this.isClosed) this.markers.flush();
  }

  private writeError(error: Error): void {
    const { message } = error;
    // a denial is a server response, not an outage
    if (!(error instanceof BackendError) || error.certainty === 'denied')
      this.warnThrottled(message, message);
    else this.outage.broken(error);
  }

  /** Suppresses repeats for `REPEAT_INTERVAL_MS`. */
  private warnThrottled(id: string, message: string): void {
    const atMs = this.clock.now();
    const loggedAtMs = this.lastLogged.get(id);
    if (loggedAtMs !== undefined && atMs - loggedAtMs < REPEAT_INTERVAL_MS) return;
    this.lastLogged.delete(id);
    this.lastLogged.set(id, atMs);
    evictOldest(this.lastLogged, MAX_MESSAGES);
    this.warn(message);
  }

  private writePendingCleanup(key: string, { message }: Error): void {
    if (this.pendingCleanups.has(key)) return;
    this.pendingCleanups.add(key);
    this.outage.unconfirmed(
      `An entry for ${quote(key)} may remain on the lock server (${message.replace(/\.$/, '')}); it is cleaned up in the background, or expires with its ttl.`,
    );
  }
}
