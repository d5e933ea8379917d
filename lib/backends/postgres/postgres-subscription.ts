import type { Timer } from '../../common/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import type { Hints } from '../shared/hints.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { reconnectDelayMs } from '../shared/connection/reconnect-delay.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { within } from '../shared/time-limit.js';
import { hangUp, type PostgresClient } from './postgres-client.js';
import { presence } from '../../sql/postgres/presence.js';

/** So often a connection on which nothing was said is asked whether it is alive. */
const PULSE_MS = 5_000;
const ANSWER_LIMIT_MS = 5_000;

/** The server may hang up on those who are silent (from version 14 on); this one has reason to be. */
const STAY_CONNECTED = `SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout'`;

/** Who stands in the line and is told by this name takes the lock over that the one before gives it. */
export function handOverOf(channel: string): string {
  return `=${channel}`;
}

/**
 * The one connection of this process that listens: to its turns, and to evictions. It comes back by itself; then all
 * who wait ask again, because what was said meanwhile is lost. Until then they poll.
 */
export class PostgresSubscription {
  private client: PostgresClient | undefined;
  private timer: Timer | undefined;
  private attempt = 0;
  private closed = false;
  private reported = false;

  /** @param make a connection that is not open yet */
  constructor(
    private readonly make: () => PostgresClient,
    private readonly channel: string,
    private readonly hints: Hints,
    private readonly context: BackendContext,
    private readonly server: string,
    /** Replaces the driver's errors, if they could reveal a password. */
    private readonly withheldReason?: string,
  ) {}

  /** Begins. Never rejects: a failure is told, and tried again. */
  async open(): Promise<void> {
    let client: PostgresClient;
    try {
      client = this.make();
    } catch (error) {
      return this.tryLater(error);
    }
    this.client = client;
    const lost = (reason: unknown): void => this.lose(client, reason);
    client.on('error', lost);
    client.on('end', () => lost(new Error('the connection was closed')));
    client.on('notification', ({ payload }) => {
      if (payload) this.hints.receive(payload);
    });
    try {
      await within(this.context.clock, ANSWER_LIMIT_MS, this.listen(client));
    } catch (error) {
      lost(error);
    }
  }

  close(): void {
    this.closed = true;
    this.timer?.clear();
    const { client } = this;
    this.client = undefined;
    if (client) hangUp(client);
  }

  private async listen(client: PostgresClient): Promise<void> {
    await client.connect();
    await client.query(STAY_CONNECTED);
    await client.query(`LISTEN "${this.channel}"; LISTEN "${handOverOf(this.channel)}"; ${this.presence}`);
    if (this.client !== client) return;
    const isBack = this.attempt > 0;
    this.attempt = 0;
    this.reported = false;
    this.arm(PULSE_MS, () => void this.feel(client));
    if (!isBack) return;
    this.context.doubt();
    this.hints.wakeAll();
  }

  /** Says that somebody hears what is told there. Again and again: the last connection may have it for a while still. */
  private get presence(): string {
    return `SELECT pg_try_advisory_lock(${presence(`'${handOverOf(this.channel)}'`)})`;
  }

  /** A peer that vanished says nothing, and neither does one that has nothing to say. */
  private async feel(client: PostgresClient): Promise<void> {
    try {
      await within(this.context.clock, ANSWER_LIMIT_MS, client.query(this.presence));
      if (this.client === client) this.arm(PULSE_MS, () => void this.feel(client));
    } catch (error) {
      this.lose(client, error);
    }
  }

  private lose(client: PostgresClient, reason: unknown): void {
    if (this.client !== client || this.closed) return;
    this.client = undefined;
    hangUp(client);
    this.tryLater(reason);
  }

  private tryLater(reason: unknown): void {
    if (this.closed) return;
    if (!this.reported) this.report(reason);
    this.attempt++;
    this.arm(reconnectDelayMs(this.attempt), () => void this.open());
  }

  private arm(delayMs: number, callback: () => void): void {
    this.timer?.clear();
    if (!this.closed) this.timer = this.context.clock.setTimer(callback, delayMs, true);
  }

  private report(reason: unknown): void {
    this.reported = true;
    const message = `The LISTEN connection to ${this.server} is down, reconnecting; waiting falls back to polling until then: ${this.withheldReason ?? messageOf(reason)}`;
    this.context.report(new BackendError(message, 'unknown'));
  }
}
