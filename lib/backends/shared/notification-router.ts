import type { BackendContext } from '../../spi/lock-backend.js';
import type { ChannelSubscription, MessageListener } from '../../spi/server-link.js';
import { queueMicrotask } from '../../common/native-scheduling.js';

/** Hints for owners that nobody listens for yet; beyond this many the oldest is dropped, and polling covers for it. */
const MAX_EARLY_WAKEUPS = 1024;

/** A request that the server answered with a place in its line. */
export interface Heartbeat {
  readonly sentAtMs: number;
  /** Until when the place counts as alive by it, by the server's clock and in its unit. */
  readonly aliveUntil: number;
}

/** A lock that came with a hint. */
export interface Handoff {
  readonly fence: bigint;
  /**
   * The end of its first lease, and of the place before it: that of the {@link Heartbeat} which was the last one then.
   * Absent when nobody has told of the lock, and it was read where it is kept.
   */
  readonly aliveUntil?: number;
}

/** Who waits for hints. */
export interface WakeupListener {
  /** @param handoff when the lock came with the hint */
  notify(handoff?: Handoff): void;
  recordHeartbeat(heartbeat: Heartbeat): void;
}

/** What a server tells this process: whose turn it may be, and whose lock was taken away. */
export class NotificationRouter {
  private readonly listeners = new Map<string, WakeupListener>();
  /** A hint may overtake the reply that it belongs to, when that comes over another connection. */
  private readonly early = new Set<string>();
  /** Of features beside the locks, by what stands before their messages. */
  private readonly subscribers = new Map<string, MessageListener>();
  private subscriptionCount = 0;

  constructor(protected readonly context: BackendContext) {}

  /** @param channel the one that this process listens to */
  openSubscription(channel: string, subscriber: MessageListener): ChannelSubscription {
    const mark = `@${++this.subscriptionCount}:`;
    this.subscribers.set(mark, subscriber);
    return { channel, mark, close: () => void this.subscribers.delete(mark) };
  }

  /** Passes every hint to this owner on, until it is forgotten. */
  listen(owner: string, listener: WakeupListener): void {
    this.listeners.set(owner, listener);
    if (this.early.delete(owner)) queueMicrotask(() => listener.notify());
  }

  forget(owner: string): void {
    this.listeners.delete(owner);
  }

  forgetAll(): void {
    this.listeners.clear();
  }

  /** Of an owner that waits. */
  recordHeartbeat(owner: string, heartbeat: Heartbeat): void {
    this.listeners.get(owner)?.recordHeartbeat(heartbeat);
  }

  /**
   * @param payload an owner whose turn it may be; `=fence|aliveUntil|owner` when that owner holds the lock from now on; or
   *   `!` and one whose lock was taken away. What comes behind a `#` means nothing here
   */
  receive(payload: string): void {
    if (payload.startsWith('@')) return this.deliver(payload);
    // by hand, not by patterns: it comes after a silence, when each piece of code costs several times as much
    const end = payload.indexOf('#');
    const message = end < 0 ? payload : payload.slice(0, end);
    if (message.startsWith('!')) return this.context.doubt(message.slice(1));
    if (!message.startsWith('=')) return this.notify(message);
    const fenceEnd = message.indexOf('|');
    const expiryEnd = message.indexOf('|', fenceEnd + 1);
    const fence = Number(message.slice(1, fenceEnd));
    const aliveUntil = Number(message.slice(fenceEnd + 1, expiryEnd));
    const owner = message.slice(expiryEnd + 1);
    // anybody may have sent it, and anything
    if (!Number.isSafeInteger(fence)) return this.notify(owner);
    this.notify(owner, { fence: BigInt(fence), aliveUntil });
  }

  private notify(owner: string, handoff?: Handoff): void {
    const listener = this.listeners.get(owner);
    if (listener) listener.notify(handoff);
    else this.remember(owner);
  }

  wakeAll(): void {
    for (const listener of this.listeners.values()) listener.notify();
    for (const subscriber of this.subscribers.values()) subscriber.missed();
  }

  /** To a feature. */
  private deliver(payload: string): void {
    const end = payload.indexOf(':') + 1;
    this.subscribers.get(payload.slice(0, end))?.receive(payload.slice(end));
  }

  private remember(owner: string): void {
    this.early.add(owner);
    if (this.early.size <= MAX_EARLY_WAKEUPS) return;
    for (const oldest of this.early) {
      this.early.delete(oldest);
      return;
    }
  }
}
