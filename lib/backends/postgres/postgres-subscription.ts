/** The LISTEN connection, which receives wake-up, handoff and eviction notifications. */
import type { Timer } from '../../common/time/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import type { NotificationRouter } from '../shared/notification-router.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { reconnectDelayMs } from '../shared/connection/reconnect-delay.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { within } from '../../common/time/timeouts.js';
import type { PostgresClient } from './postgres-client.js';
import { selectReadOnly } from './primary-check.js';
import { presence } from '../../storage/sql/postgres/presence.js';
import { destroyClient } from './driver-internals.js';
import { RESPONSE_TIMEOUT_MS } from './connections.js';

/** The interval of liveness checks. */
const PING_INTERVAL_MS = 5_000;
/** Disables the idle session timeout of PostgreSQL 14 and later. */
const STAY_CONNECTED = `SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout'`;

/** Returns the channel of waiters that accept a direct handoff. */
export function handoffChannelOf(channel: string): string {
  return `=${channel}`;
}

/**
 * This process's single LISTEN connection. It reconnects automatically and then wakes all waiters, because
 * notifications may have been lost. Meanwhile they poll.
 */
export class PostgresSubscription {
  private client: PostgresClient | undefined;
  private timer: Timer | undefined;
  private attempt = 0;
  private closed = false;
  private reported = false;

  /**
   * @param createClient returns an unconnected client
   * @param isPrimary whether locks are written to the database in which the connection is read-only
   */
  constructor(
    private readonly createClient: () => PostgresClient,
    private readonly isPrimary: (databaseId: string) => Promise<boolean>,
    private readonly channel: string,
    private readonly hints: NotificationRouter,
    private readonly context: BackendContext,
    private readonly server: string,
    /** Replaces the driver's errors, if they could reveal a password. */
    private readonly withheldReason?: string,
  ) {}

  /** Connects. Never rejects: a failure is reported and retried. */
  async open(): Promise<void> {
    let client: PostgresClient;
    try {
      client = this.createClient();
    } catch (error) {
      return this.scheduleReconnect(error);
    }
    this.client = client;
    const lost = (reason: unknown): void => this.lose(client, reason);
    client.on('error', lost);
    client.on('end', () => lost(new Error('the connection was closed')));
    client.on('notification', ({ payload }) => {
      if (payload) this.hints.receive(payload);
    });
    try {
      await within(this.context.clock, RESPONSE_TIMEOUT_MS, this.listen(client));
    } catch (error) {
      lost(error);
    }
  }

  close(): void {
    this.closed = true;
    this.timer?.clear();
    const { client } = this;
    this.client = undefined;
    if (client) destroyClient(client);
  }

  private async listen(client: PostgresClient): Promise<void> {
    await client.connect();
    await this.assertOnPrimary(await selectReadOnly(client, STAY_CONNECTED));
    await client.query(
      `LISTEN "${this.channel}"; LISTEN "${handoffChannelOf(this.channel)}"; ${this.presence}`,
    );
    if (this.client !== client) return;
    const isReconnect = this.attempt > 0;
    this.attempt = 0;
    this.reported = false;
    this.arm(PING_INTERVAL_MS, () => void this.ping(client));
    if (!isReconnect) return;
    this.context.revalidate();
    this.hints.wakeAll();
  }

  /**
   * Acquires the advisory lock that shows a live listener. Repeated, because the previous connection may still hold it.
   */
  private get presence(): string {
    return `SELECT pg_try_advisory_lock(${presence(`'${handoffChannelOf(this.channel)}'`)})`;
  }

  /**
   * Unlike a standby, the old server of a switchover accepts LISTEN, but no notification arrives there. A failure of the
   * pool says nothing about this connection, and the next ping asks again.
   */
  private async assertOnPrimary(readOnlyIn: string | undefined): Promise<void> {
    if (readOnlyIn && !(await this.isPrimary(readOnlyIn).catch(() => true)))
      throw new Error('it has reached a read-only server, as after a switchover');
  }

  /**
   * Distinguishes a dead peer from an idle one. Without waiters or subscribers it leaves that to TCP keep-alive, because
   * some providers bill for activity.
   */
  private async ping(client: PostgresClient): Promise<void> {
    try {
      if (this.hints.takeDemand()) {
        const response = selectReadOnly(client, this.presence);
        await this.assertOnPrimary(await within(this.context.clock, RESPONSE_TIMEOUT_MS, response));
      }
      if (this.client === client) this.arm(PING_INTERVAL_MS, () => void this.ping(client));
    } catch (error) {
      this.lose(client, error);
    }
  }

  private lose(client: PostgresClient, reason: unknown): void {
    if (this.client !== client || this.closed) return;
    this.client = undefined;
    destroyClient(client);
    this.scheduleReconnect(reason);
  }

  private scheduleReconnect(reason: unknown): void {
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
