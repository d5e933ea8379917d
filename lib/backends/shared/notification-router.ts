/** Routes server notifications to local waiters, holders and feature subscriptions. */
import { evictOldest } from '../../common/collections/evict-oldest.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import type { ChannelSubscription, MessageListener } from '../../spi/server-link.js';
import { queueMicrotask } from '../../common/async/native-scheduling.js';

/** Beyond this limit the oldest is dropped, and polling covers the loss. */
const MAX_EARLY_WAKEUPS = 1024;

/** A request that created or refreshed a queue entry. */
export interface Heartbeat {
  readonly sentAtMs: number;
  /** The entry's resulting expiry, in the server's clock and unit. */
  readonly aliveUntil: number;
}

/** A lock granted by direct handoff. */
export interface Handoff {
  readonly fence: bigint;
  /**
   * The expiry of the initial lease, equal to that of the entry's last {@link Heartbeat}. Absent if the grant was found
   * by a read instead of a notification.
   */
  readonly aliveUntil?: number;
}

export interface WakeupListener {
  notify(handoff?: Handoff): void;
  recordHeartbeat(heartbeat: Heartbeat): void;
}

/** Delivery is best effort; receivers also poll. */
export class NotificationRouter {
  private readonly listeners = new Map<string, WakeupListener>();
  /** Owners that were notified before they listened. A notification can overtake a response on another connection. */
  private readonly early = new Set<string>();
  /** Feature subscriptions by message prefix. */
  private readonly subscribers = new Map<string, MessageListener>();
  private subscriptionCount = 0;
  private hadWaiters = false;

  constructor(protected readonly context: BackendContext) {}

  protected get hasWaiters(): boolean {
    return this.listeners.size > 0;
  }

  /** Whether anything has depended on notifications since the last call. */
  takeDemand(): boolean {
    const { hadWaiters } = this;
    this.hadWaiters = false;
    return hadWaiters || this.hasWaiters || this.subscribers.size > 0;
  }

  /** @param channel the one that this process listens to */
  openSubscription(channel: string, subscriber: MessageListener): ChannelSubscription {
    const mark = `@${++this.subscriptionCount}:`;
    this.subscribers.set(mark, subscriber);
    return { channel, mark, close: () => void this.subscribers.delete(mark) };
  }

  /** Forwards the owner's wake-ups until {@link forget} is called. */
  listen(owner: string, listener: WakeupListener): void {
    this.listeners.set(owner, listener);
    this.hadWaiters = true;
    if (this.early.delete(owner)) queueMicrotask(() => listener.notify());
  }

  forget(owner: string): void {
    this.listeners.delete(owner);
  }

  forgetAll(): void {
    this.listeners.clear();
  }

  recordHeartbeat(owner: string, heartbeat: Heartbeat): void {
    this.listeners.get(owner)?.recordHeartbeat(heartbeat);
  }

  /**
   * @param payload `owner` (wake-up), `=fence|aliveUntil|owner` (handoff) or `!owner` (eviction), each with an ignored
   *   `#` suffix; or a feature's message after its prefix
   */
  receive(payload: string): void {
    if (payload.startsWith('@')) return this.deliver(payload);
    // Avoids regular expressions: this runs after an idle period, when cold code is several times slower.
    const end = payload.indexOf('#');
    const message = end < 0 ? payload : payload.slice(0, end);
    if (message.startsWith('!')) return this.context.revalidate(message.slice(1));
    if (!message.startsWith('=')) return this.notify(message);
    const fenceEnd = message.indexOf('|');
    const expiryEnd = message.indexOf('|', fenceEnd + 1);
    const fence = Number(message.slice(1, fenceEnd));
    const aliveUntil = Number(message.slice(fenceEnd + 1, expiryEnd));
    const owner = message.slice(expiryEnd + 1);
    // Any client can publish arbitrary text on the channel.
    if (!Number.isSafeInteger(fence)) return this.notify(owner);
    this.notify(owner, { fence: BigInt(fence), aliveUntil });
  }

  private notify(owner: string, handoff?: Handoff): void {
    const listener = this.listeners.get(owner);
    if (listener) listener.notify(handoff);
    else evictOldest(this.early.add(owner), MAX_EARLY_WAKEUPS);
  }

  wakeAll(): void {
    for (const listener of this.listeners.values()) listener.notify();
    for (const subscriber of this.subscribers.values()) subscriber.missed();
  }

  private deliver(payload: string): void {
    const end = payload.indexOf(':') + 1;
    this.subscribers.get(payload.slice(0, end))?.receive(payload.slice(end));
  }
}
