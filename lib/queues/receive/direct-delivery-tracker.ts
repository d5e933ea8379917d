/** Tracks messages that the server sends directly to a waiting process. */
import type { Delivery, ReceiveResponse, ReceiveRequest } from '../queue-store.js';

type Subscription = Pick<ReceiveRequest, 'visibilityMs' | 'acceptsDirect'>;

/** Deduplicates direct deliveries, and gives a lower bound for the start of their visibility timeout. */
export class DirectDeliveryTracker {
  /** See `ReceiveRequest.seenFence`. */
  seenFence = '0';
  /** Undefined if this process is not subscribed on the server. */
  subscription: Subscription | undefined;
  /** The send time of the last confirmed request. Any new delivery began later. */
  private sinceMs: number | undefined;
  /** Tokens accepted during the current request, whose response may repeat them. */
  private readonly acceptedInFlight = new Set<string>();

  onRequest(sentAtMs: number, subscription: Subscription | undefined): void {
    this.sinceMs ??= sentAtMs;
    this.subscription = subscription ?? this.subscription;
    this.acceptedInFlight.clear();
  }

  /** Returns the deliveries that have not already arrived directly. */
  onResponse(sentAtMs: number, { taken, lastFence = '0' }: ReceiveResponse): readonly Delivery[] {
    this.sinceMs = sentAtMs;
    if (this.isNew(lastFence)) this.seenFence = lastFence;
    return this.acceptedInFlight.size === 0
      ? taken
      : taken.filter(({ fence }) => !this.acceptedInFlight.has(fence));
  }

  isNew(fence: string): boolean {
    return Number(fence) > Number(this.seenFence);
  }

  /** The earliest start of a direct delivery that arrives now; undefined if too little time may remain. */
  earliestStartMs(visibilityMs: number, nowMs: number): number | undefined {
    const { sinceMs } = this;
    return sinceMs !== undefined && nowMs <= sinceMs + visibilityMs / 2 ? sinceMs : undefined;
  }

  accept({ fence }: Delivery): void {
    this.seenFence = fence;
    this.subscription = undefined;
    this.acceptedInFlight.add(fence);
  }
}
