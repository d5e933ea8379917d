import type { Clock } from '../../../common/time/clock.js';
import { noResponse } from '../../../common/time/timeouts.js';
import { messageOf, NotSent } from './sql-error.js';

/** The time from the start of one attempt to the next. It does not grow, because leases run out during the delay. */
const ATTEMPT_INTERVAL_MS = 1_000;

/** The messages of our own timers, of pg's `connectionTimeoutMillis` and of mysql2's `connectTimeout`. */
const TIMED_OUT = /^no response within|due to connection timeout|^timeout expired|^connect ETIMEDOUT$/;

/** The host has not accepted the TCP connection, so the attempt has cost the server nothing. */
class NotAccepted extends Error {}

/** Returns the error for a login on this socket that has timed out. */
export function loginTimeout(socket: object | undefined, limitMs: number): Error {
  const error = noResponse(limitMs);
  return socket && 'connecting' in socket && socket.connecting ? new NotAccepted(error.message) : error;
}

/**
 * Limits new connections while logins time out, because each may keep waiting on the server, which cannot be asked about
 * them. After as many as the pool's size, one login runs at a time, until one is answered.
 */
export class StalledLogins {
  private timeouts = 0;
  private attempts = 0;
  private nextAtMs = -Infinity;

  constructor(
    private readonly clock: Clock,
    private readonly poolSize: number,
  ) {}

  get isStalled(): boolean {
    return this.timeouts > 0;
  }

  /**
   * Returns how long the next login must wait; Infinity if until another one has ended.
   *
   * @param active the checkouts that are connecting or connected
   */
  delayMs(active: number): number {
    if (this.timeouts + active < this.poolSize) return 0;
    return this.attempts > 0 ? Infinity : this.nextAtMs - this.clock.now();
  }

  /** Call for a login that starts while {@link isStalled}. */
  onAttempt(): void {
    this.attempts++;
    if (this.timeouts >= this.poolSize) this.nextAtMs = this.clock.now() + ATTEMPT_INTERVAL_MS;
  }

  /** @param failure undefined after a success */
  onAttemptEnded(failure?: unknown): void {
    this.attempts--;
    if (isStall(failure)) return;
    this.timeouts = 0;
    this.nextAtMs = -Infinity;
  }

  /** Call for every failed checkout. */
  onFailure(reason: unknown): void {
    if (isStall(reason)) this.timeouts++;
  }
}

function isStall(reason: unknown): boolean {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  return !(cause instanceof NotAccepted) && TIMED_OUT.test(messageOf(cause));
}
