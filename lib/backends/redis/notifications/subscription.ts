/** Maintains the pub/sub subscription for wake-up notifications. */
import { followCredentials } from '../../shared/connection/current-credentials.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import type { OutageReporter } from '../client/outage-reporter.js';
import {
  MINIMAL_HANDSHAKE,
  closeClient,
  DISCONNECT_TIMEOUT_MS,
  SENTINEL_TIMEOUT_MS,
} from '../client/create-client.js';
import { isConnected, knownOptions, type KnownOptions, type RedisNode } from '../client/redis-client.js';
import { forgetSubscription, usesResp3 } from '../client/driver-internals.js';

export interface Listener {
  readonly channel: string;
  receive(message: string): void;
  /** Resubscribed; messages sent in between are lost. */
  restored(): void;
  /** Makes all waiters retry, because messages may have been lost. */
  wakeAll(): void;
  /** The server is reachable but refused the subscription. */
  denied(reason: unknown): void;
}

/** A subscription to one channel that survives reconnects. */
export interface Subscription {
  /** True if it uses the command connection. */
  readonly shared: boolean;
  /** Its dedicated connections. */
  connections(): readonly RedisNode[];
  /** Never rejects: failures are reported and retried. */
  open(): Promise<void>;
  /** Call after a command connection has reconnected, since this connection may be half-open. */
  refresh(): void;
  close(): Promise<void>;
}

/**
 * The subscription on a single primary. RESP2 needs a dedicated connection. RESP3 shares the command connection: a
 * dedicated one makes handoffs no faster (0.14 ms), even with 32 concurrent callers.
 */
export class ServerSubscription implements Subscription {
  readonly shared: boolean;
  private readonly connection: RedisNode;
  private closed = false;
  private readonly channel: Buffer;
  /** Uses buffers, so that the client decodes nothing unnecessarily. */
  private readonly onMessage = (channel: Buffer, message: Buffer): void => {
    if (channel.equals(this.channel)) this.listener.receive(message.toString());
  };
  private readonly onReady = (): void => void this.restore();
  private readonly onClose = (): void => forgetSubscription(this.connection, this.listener.channel);

  constructor(
    client: RedisNode,
    private readonly listener: Listener,
    outage: OutageReporter,
    ownsClient: boolean,
  ) {
    this.channel = Buffer.from(listener.channel);
    // The application may listen for messages on its own client and would receive ours.
    this.shared = ownsClient && usesResp3(client);
    this.connection = this.shared
      ? client
      : subscriberConnection(client, { retryStrategy: reconnectDelayMs });
    if (!this.shared) outage.watch(this.connection, 'The subscription');
  }

  connections(): readonly RedisNode[] {
    return this.shared ? [] : [this.connection];
  }

  async open(): Promise<void> {
    const { connection, shared } = this;
    connection.on('messageBuffer', this.onMessage);
    if (shared) connection.on('close', this.onClose);
    try {
      if (!shared) await connection.connect();
      await this.subscribe();
    } catch {
      // The client reports the error and keeps reconnecting.
    }
    if (!this.closed) connection.on('ready', this.onReady);
  }

  refresh(): void {
    if (!this.shared && isConnected(this.connection)) this.connection.disconnect(true);
  }

  async close(): Promise<void> {
    const { connection, shared } = this;
    this.closed = true;
    connection.off('ready', this.onReady);
    connection.off('messageBuffer', this.onMessage);
    connection.off('close', this.onClose);
    if (!shared) return closeClient(connection);
    forgetSubscription(connection, this.listener.channel);
    if (connection.status === 'ready') void unsubscribeQuietly(connection, this.listener.channel);
  }

  private async restore(): Promise<void> {
    await this.subscribe();
    this.listener.restored();
  }

  private async subscribe(): Promise<void> {
    const { connection, listener } = this;
    try {
      // The address may lead to a different server after a reconnect.
      if (this.shared && !usesResp3(connection)) throw new Error('the server no longer supports RESP3');
      await connection.subscribe(listener.channel);
    } catch (error) {
      // If the connection broke, the next 'ready' event retries.
      if (connection.status === 'ready') listener.denied(error);
    }
  }
}

/** @param login returns the options that have the current credentials */
export function subscriberConnection(
  client: RedisNode,
  settings: object,
  login = (): KnownOptions => knownOptions(client),
): RedisNode {
  const connection = client.duplicate({
    lazyConnect: true,
    enableOfflineQueue: false,
    enableReadyCheck: false,
    ...MINIMAL_HANDSHAKE,
    connectionName: null,
    autoResubscribe: false,
    failoverDetector: false,
    sentinelCommandTimeout: knownOptions(client).sentinelCommandTimeout ?? SENTINEL_TIMEOUT_MS,
    disconnectTimeout: DISCONNECT_TIMEOUT_MS,
    ...settings,
  });
  followCredentials(connection.options, () => {
    const { username, password, sentinelUsername, sentinelPassword } = login();
    return { username, password, sentinelUsername, sentinelPassword };
  });
  return connection;
}

export function unsubscribeQuietly(connection: RedisNode, channel: string): Promise<void> {
  return connection.unsubscribe(channel).then(
    () => undefined,
    () => undefined,
  );
}
