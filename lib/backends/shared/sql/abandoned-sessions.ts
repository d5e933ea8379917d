import { Backoff } from '../../../common/time/backoff.js';
import type { Clock, Timer } from '../../../common/time/clock.js';

const CHECK_DELAYS = { initialMs: 250, maxMs: 1_000 };

/** A server session whose connection was closed before its statement was answered. */
export interface AbandonedSession {
  /** The ID from the login. */
  readonly id: number;
  readonly sentAtMs: number;
  readonly closedAtMs: number;
}

/** Asks the server which of the sessions are still running a statement. Rejects if the server does not respond. */
export type SessionCheck = (sessions: readonly AbandonedSession[]) => Promise<readonly AbandonedSession[]>;

/**
 * Counts the sessions that may have outlived their connections. A statement that waits for a table, a disk or a standby
 * does not notice that its socket is closed. To the client this looks like a dropped connection, so only the server can
 * tell the two apart. No session is killed: after a failover, its ID may belong to another client.
 */
export class AbandonedSessions {
  private readonly sessions = new Set<AbandonedSession>();
  private readonly delays = new Backoff(CHECK_DELAYS);
  /** Set until the check that it starts has ended. */
  private timer: Timer | undefined;
  private isClosed = false;

  /**
   * @param limit the count at which only the check may use a connection
   * @param onChecked called when the server has confirmed the count
   */
  constructor(
    private readonly clock: Clock,
    private readonly limit: number,
    private readonly findRunning: SessionCheck,
    private readonly onChecked: () => void,
  ) {}

  get count(): number {
    return this.sessions.size;
  }

  add(session: AbandonedSession): void {
    if (this.isClosed) return;
    if (this.count < this.limit) this.sessions.add(session);
    if (this.timer) return;
    this.delays.reset();
    this.checkAfter(this.delays.nextMs());
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
    this.sessions.clear();
  }

  private checkAfter(delayMs: number): void {
    this.timer = this.count > 0 ? this.clock.setTimer(() => void this.check(), delayMs, true) : undefined;
  }

  private async check(): Promise<void> {
    const startedAtMs = this.clock.now();
    const checked = [...this.sessions];
    const running = await this.findRunning(checked).catch(() => undefined);
    if (running) {
      for (const session of checked) if (!running.includes(session)) this.sessions.delete(session);
      this.onChecked();
    }
    this.checkAfter(Math.max(0, startedAtMs + this.delays.nextMs() - this.clock.now()));
  }
}
