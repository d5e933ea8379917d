import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import type { OutageReporter } from '../client/outage-reporter.js';
import { ASKS_NOTHING, closeClient, DISCONNECT_LIMIT_MS } from '../client/own-client.js';
import { isConnected, speaksResp3, type RedisNode } from '../client/redis-client.js';

/** Who is told what a subscription brings. */
export interface Listener {
  readonly channel: string;
  receive(message: string): void;
  /** It hears again; what was said meanwhile is lost. */
  restored(): void;
  /** Something may have been lost, and all who wait had better ask. */
  wakeAll(): void;
  /** It cannot hear, though there is a connection. */
  deaf(reason: unknown): void;
}

/** One subscription to one channel, kept up over lost connections. */
export interface Subscription {
  /** True when it goes by the connection that commands go through, so that both are lost and found together. */
  readonly shared: boolean;
  /** Begins. Never rejects: a failure is told, and tried again. */
  open(): Promise<void>;
  /** A connection to the server was lost and found again; this one may be dead without knowing it. */
  refresh(): void;
  close(): Promise<void>;
}

/**
 * The subscription on one server: over the connection of the commands when both sides speak RESP3, else over a second
 * one, because RESP2 takes a connection with a subscription out of use for anything else. With a second one hand-offs are no
 * faster (0.14 ms), nor are they when 32 callers use the same connection beside them.
 */
export class ServerSubscription implements Subscription {
  readonly shared: boolean;
  private readonly line: RedisNode;
  private closed = false;
  private readonly channel: Buffer;
  /** As it came: the client makes no texts of what nobody wants as a text. */
  private readonly onMessage = (channel: Buffer, message: Buffer): void => {
    if (channel.equals(this.channel)) this.listener.receive(message.toString());
  };
  private readonly onReady = (): void => void this.restore();
  private readonly onClose = (): void => forgetSubscription(this.line, this.listener.channel);

  constructor(
    client: RedisNode,
    private readonly listener: Listener,
    outage: OutageReporter,
    own: boolean,
  ) {
    this.channel = Buffer.from(listener.channel);
    // whoever handed the client in may listen to its messages, and would hear ours
    this.shared = own && speaksResp3(client);
    this.line = this.shared ? client : secondLine(client, { retryStrategy: reconnectDelayMs });
    if (!this.shared) outage.watch(this.line, 'The subscription');
  }

  async open(): Promise<void> {
    const { line, shared } = this;
    line.on('messageBuffer', this.onMessage);
    if (shared) line.on('close', this.onClose);
    try {
      if (!shared) await line.connect();
      await this.subscribe();
    } catch {
      // the client reports it, and goes on trying
    }
    if (!this.closed) line.on('ready', this.onReady);
  }

  refresh(): void {
    if (!this.shared && isConnected(this.line)) this.line.disconnect(true);
  }

  async close(): Promise<void> {
    const { line, shared } = this;
    this.closed = true;
    line.off('ready', this.onReady);
    line.off('messageBuffer', this.onMessage);
    line.off('close', this.onClose);
    if (!shared) return closeClient(line);
    forgetSubscription(line, this.listener.channel);
    if (line.status === 'ready') void hangUp(line, this.listener.channel);
  }

  private async restore(): Promise<void> {
    await this.subscribe();
    this.listener.restored();
  }

  private async subscribe(): Promise<void> {
    const { line, listener } = this;
    try {
      // the server behind the same address may be another one by now, which does not speak RESP3
      if (this.shared && !speaksResp3(line)) throw new Error('the server no longer supports RESP3');
      await line.subscribe(listener.channel);
    } catch (error) {
      // when the connection broke meanwhile, the next one brings us here again
      if (line.status === 'ready') listener.deaf(error);
    }
  }
}

/** A further connection to the same server, for messages only. */
export function secondLine(client: RedisNode, settings: object): RedisNode {
  return client.duplicate({
    lazyConnect: true,
    enableOfflineQueue: false,
    enableReadyCheck: false,
    ...ASKS_NOTHING,
    connectionName: null,
    autoResubscribe: false,
    failoverDetector: false,
    disconnectTimeout: DISCONNECT_LIMIT_MS,
    ...settings,
  });
}

/** Ends a subscription on a connection that goes on; nobody waits for that, and nobody minds when it fails. */
export function hangUp(line: RedisNode, channel: string): Promise<void> {
  return line.unsubscribe(channel).then(
    () => undefined,
    () => undefined,
  );
}

/**
 * Takes the channel from what the client subscribes to by itself when it has a connection again: nobody would handle it
 * when that fails. Who listens here subscribes anew, and handles it.
 */
export function forgetSubscription({ condition }: RedisNode, channel: string): void {
  const { subscriber } = (condition ?? {}) as {
    subscriber?: false | { del?(kind: string, name: string): void };
  };
  if (subscriber) subscriber.del?.('subscribe', channel);
}
