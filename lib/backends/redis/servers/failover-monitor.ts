import { closeClient } from '../client/create-client.js';
import { isConnected, knownOptions, type RedisNode } from '../client/redis-client.js';
import { sentinelConnection, sentinelsOf } from './sentinels.js';
import { backoffMs } from '../../../common/time/backoff.js';

const CHANNEL = '+switch-master';
const CONNECT_TIMEOUT_MS = 1_000;
const RECONNECT_BACKOFF = { initialMs: 100, maxMs: 5000 };

/**
 * Disconnects from the old primary as soon as any Sentinel announces a failover. The old primary keeps serving for
 * seconds, so a client that stayed would renew locks that the new one grants to others.
 *
 * The driver's `failoverDetector` is opt-in, trusts one possibly stale Sentinel, and prints connection errors.
 */
export class FailoverMonitor {
  readonly subscribers: readonly RedisNode[];
  /** Undefined if `natMap` translates addresses. */
  private announcedPrimary: string | undefined;
  /** Attempts to reach the announced primary before another address is accepted. */
  private reconnectsLeft = 0;
  private readonly onReady = (): void => this.leaveStalePrimary();

  constructor(private readonly client: RedisNode) {
    this.subscribers = sentinelsOf(client).map((address) =>
      sentinelConnection(client, address, {
        connectTimeout: CONNECT_TIMEOUT_MS,
        retryStrategy: (attempt: number) => backoffMs(RECONNECT_BACKOFF, attempt),
      }),
    );
    for (const subscriber of this.subscribers) this.listen(subscriber);
    client.on('ready', this.onReady);
  }

  async stop(): Promise<void> {
    this.client.off('ready', this.onReady);
    await Promise.all(this.subscribers.map(closeClient));
  }

  private listen(subscriber: RedisNode): void {
    subscriber.on('ready', () => void subscriber.subscribe(CHANNEL).catch(() => undefined));
    subscriber.on('message', (_channel, message) => this.onSwitchMaster(message));
    subscriber.connect().catch(() => undefined);
  }

  /** `name oldHost oldPort newHost newPort` */
  private onSwitchMaster(message: string): void {
    const { name, natMap } = knownOptions(this.client);
    const [subject, , , host, port] = message.split(' ');
    if (subject !== name) return;
    this.announcedPrimary = natMap ? undefined : `${host}:${port}`;
    this.reconnectsLeft = this.subscribers.length;
    // A pending handshake counts: a paused old primary would complete it on resuming.
    if (!isConnected(this.client)) return;
    if (natMap) this.client.disconnect(true);
    else this.leaveStalePrimary();
  }

  /** The Sentinel that was queried may be stale; reconnecting queries the next one. */
  private leaveStalePrimary(): void {
    const { stream } = this.client;
    const found = stream && `${stream.remoteAddress}:${stream.remotePort}`;
    if (this.announcedPrimary === undefined || this.reconnectsLeft === 0 || found === undefined) return;
    // Attempts are bounded, because a host name or another IP notation never matches.
    if (found === this.announcedPrimary) this.reconnectsLeft = 0;
    else {
      this.reconnectsLeft--;
      this.client.disconnect(true);
    }
  }
}
