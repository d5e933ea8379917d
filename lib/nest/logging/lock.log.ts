import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/clock.js';
import { errorMessage, LockUnavailableError, quote } from '../../common/errors.js';
import type { EventLog, LockEvent } from '../../core/events.js';
import { Crowds } from './crowds.js';
import { linesTo, type LogLines } from './log-lines.js';
import { Losses } from './losses.js';
import { MessageLog } from './message-log.js';
import { Outage } from './outage.js';

/** A lock server that is down may fail every few milliseconds, and says the same each time. */
const SAME_MESSAGE_MS = 30_000;
const MOST_MESSAGES = 100;

/**
 * What of the events belongs in the log of an application: what somebody may have to act on, once. What comes in one
 * moment is one line, and what only follows from an outage is for the debug log.
 */
export class LockLog implements EventLog {
  private readonly logger: LogLines;
  private readonly outage: Outage;
  private readonly losses: Losses;
  private readonly crowds: Crowds;
  private readonly messages: MessageLog;
  /** Keys of which it was said that something may be left behind. */
  private readonly owed = new Set<string>();
  /** What was said, and when; the latest last. */
  private readonly said = new Map<string, number>();

  constructor(
    private readonly clock: Clock,
    context: string,
  ) {
    this.logger = linesTo(context);
    this.outage = new Outage(clock, this.logger);
    this.losses = new Losses(clock, this.logger);
    this.crowds = new Crowds(clock, this.logger);
    this.messages = new MessageLog(clock, this.logger);
  }

  write(event: LockEvent): void {
    switch (event.type) {
      case 'lost':
        return this.losses.add(event);
      case 'release-failed':
        return this.warn(event.error.message, event.error);
      case 'backend-error':
        return this.writeError(event.error);
      case 'cleanup-owed':
        return this.writeOwed(event.key, event.error);
      case 'cleanup-paid':
      case 'cleanup-expired':
        this.owed.delete(event.key);
        if (this.owed.size === 0) this.outage.settled();
        return;
      case 'node-down':
        return this.outage.nodeDown(event);
      case 'node-up':
        return this.outage.nodeUp(event);
      case 'skipped':
        return this.logger.debug(`${event.site} was skipped (${quote(event.key)}): ${event.why}.`);
      case 'renewed-late':
        return this.warnOnce(
          'renewed-late',
          `The event loop was blocked for ${Math.round(event.lagMs)} ms, so the lock ${quote(event.key)} was renewed late; after its ttl of ${event.ttlMs} ms it would be lost. Move long computations into a worker thread, or increase ttl.`,
        );
      case 'held-long':
        return this.warnOnce(
          'held-long',
          `The lock ${quote(event.key)} (fence ${event.fence}) has been held for ${Math.round(event.heldMs)} ms, many times its ttl of ${event.ttlMs} ms. If its release was forgotten, use @Locked or using; if the work is hanging, set atMost on @Locked and stop when currentLease().signal aborts.`,
        );
      case 'crowded':
      case 'congested':
        return this.crowds.add(event);
      case 'cleanups-left':
        return this.warn(
          `The lock service shut down with ${event.count} cleanups pending; their entries on the lock server expire with their ttl.`,
        );
      case 'elected':
        return this.logger.log(`This replica now leads "${event.group}" (term ${event.term}).`);
      case 'deposed':
        return this.logger.log(`This replica no longer leads "${event.group}" (term ${event.term}).`);
      case 'job-failed':
        // its schedule has logged what it threw
        if (event.cause === 'cron' && event.outcome === 'failed') return;
        return this.warn(
          `The job ${event.outcome === 'missed' ? `${event.run} was due but did not run` : `${event.job} did not succeed (${event.outcome}, attempt ${event.attempt})`}: ${event.error}`,
        );
      case 'steered':
        return this.logger.log(`Console user ${quote(event.by)} performed ${event.action}: ${event.says}`);
      case 'message-dead':
      case 'message-lost':
      case 'message-held-long':
        return this.messages.add(event);
      case 'message-pushed':
      case 'message-handled':
      case 'waiting':
      case 'acquired':
      case 'reentered':
      case 'busy':
      case 'unavailable':
      case 'aborted':
      case 'released':
        // whoever called knows
        return;
    }
  }

  /** @param cause what it comes from: of all that the lock server did not confirm, the first will do */
  warn(message: string, cause?: unknown): void {
    if (cause instanceof LockUnavailableError) this.outage.unconfirmed(message);
    else this.logger.warn(message);
  }

  allWell(): void {
    this.outage.end();
  }

  close(): void {
    this.losses.close();
    this.crowds.close();
    this.messages.close();
  }

  listenerThrew(error: unknown): void {
    const message = `A listener of events$ threw and remains subscribed: ${errorMessage(error)}`;
    this.warnOnce(message, message);
  }

  /** Nobody else sees these locks. @param why there may be others */
  alone(why: string): void {
    this.warn(
      `The locks are stored in this process's memory, and ${why}: other replicas do not see them. Configure a backend on LockModule, such as redis(url), unless there is only one replica.`,
    );
  }

  /** A lease that ends before a busy process, or the network, has drawn breath. */
  short(ttlMs: number): void {
    this.warn(
      `The ttl of the locks is ${ttlMs} ms, because numbers are milliseconds; for seconds write '${ttlMs}s'. Any event loop pause can expire such a short lease.`,
    );
  }

  private writeError(error: Error): void {
    const { message } = error;
    // what is certain is the server's word, and no outage
    if (!(error instanceof BackendError) || error.certainty === 'denied') this.warnOnce(message, message);
    else this.outage.broken(error);
  }

  /** The same again only after a while. */
  private warnOnce(what: string, message: string): void {
    const atMs = this.clock.now();
    const saidAtMs = this.said.get(what);
    if (saidAtMs !== undefined && atMs - saidAtMs < SAME_MESSAGE_MS) return;
    this.said.delete(what);
    for (const oldest of this.said.size >= MOST_MESSAGES ? this.said.keys() : []) {
      this.said.delete(oldest);
      break;
    }
    this.said.set(what, atMs);
    this.warn(message);
  }

  private writeOwed(key: string, { message }: Error): void {
    if (this.owed.has(key)) return;
    this.owed.add(key);
    this.outage.unconfirmed(
      `An entry for ${quote(key)} may remain on the lock server (${message.replace(/\.$/, '')}); it is cleaned up in the background, or expires with its ttl.`,
    );
  }
}
