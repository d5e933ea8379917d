/** Deduplicates, delivers and acknowledges incoming signals. */
import { evictOldest } from '../common/collections/evict-oldest.js';
import type { Route } from '../core/backend-calls/request-lane.js';
import type { AskInTime } from '../core/server/request-deadlines.js';
import type { SubscriberRegistry } from './subscriber-registry.js';
import { encodeAck, type SignalEnvelope } from './signal-envelope.js';
import type { SignalStore, SyncRequest } from './signal-store.js';

export type StoreOperation<T> = (store: SignalStore, notAfterMs?: number) => Promise<T>;

/** Runs one store operation with a timeout, and with a deadline if `ask` is given. */
export type StoreCaller = <T>(
  what: string,
  operation: StoreOperation<T>,
  route: Route,
  ask?: AskInTime,
) => Promise<T>;

/** A sender awaits the claim, so it must not queue behind the signals that this process sends. */
export const CLAIM_ROUTE = { lane: 'signal claims' } as const;

export type OutgoingAck = SyncRequest['acks'][number];

/** An envelope arrives as a notification, and again with each sync until it is acknowledged. */
const MAX_SEEN = 10_000;

/** Delivers each envelope once, and a unicast only after claiming it on the server. */
export class Inbox {
  /** Signal id → subscribers reached; undefined while a claim is pending. */
  private readonly seen = new Map<string, number | undefined>();
  private claimsInFlight = 0;
  private onIdle: (() => void) | undefined;
  /** Unicasts beyond the current capacity, reconsidered after each claim. */
  private readonly surplus: SignalEnvelope[] = [];

  /** @param listener this service's id on the server */
  constructor(
    private readonly listener: string,
    private readonly subscribers: SubscriberRegistry,
    private readonly callStore: StoreCaller,
    private readonly ack: (ack: OutgoingAck) => void,
  ) {}

  /** Acknowledges duplicates too, because the first acknowledgement may have been lost. */
  receive(envelope: SignalEnvelope): void {
    const { id } = envelope;
    if (!this.seen.has(id)) {
      if (envelope.isUnicast) this.offerUnicast(envelope);
      else this.settle(envelope, this.subscribers.deliver(envelope));
      return;
    }
    const reached = this.seen.get(id);
    if (reached !== undefined) this.settle(envelope, reached);
  }

  /** Resolves when no claim is in flight. Call it once, after all subscribers have left. */
  async finishClaims(): Promise<void> {
    if (this.claimsInFlight === 0) return;
    await new Promise<void>((resolve) => {
      this.onIdle = resolve;
    });
  }

  /** Claims no more unicasts than local subscribers can accept, leaving the rest to other processes. */
  private offerUnicast(envelope: SignalEnvelope): void {
    const capacity = this.subscribers.capacity(envelope.name);
    if (capacity === 0) return this.settle(envelope, 0);
    this.record(envelope.id, undefined);
    if (this.claimsInFlight < capacity) void this.claim(envelope);
    else this.surplus.push(envelope);
  }

  /** Claiming is idempotent, so a lost response does not lose the signal. */
  private async claim(envelope: SignalEnvelope): Promise<void> {
    const { id } = envelope;
    this.claimsInFlight++;
    try {
      const outcome = await this.callStore(
        'claim a signal',
        (store) => store.claim(id, this.listener),
        CLAIM_ROUTE,
      );
      // -1 returns the signal to its sender, if the subscriber has left meanwhile
      this.settle(envelope, outcome === 'mine' ? this.subscribers.deliver(envelope, 1) || -1 : 0);
    } catch {
      // the server redelivers the unacknowledged envelope
      this.seen.delete(id);
    }
    this.claimsInFlight--;
    for (const other of this.surplus.splice(0)) this.offerUnicast(other);
    if (this.claimsInFlight === 0) this.onIdle?.();
  }

  private settle({ id, sender }: SignalEnvelope, reached: number): void {
    this.record(id, reached);
    this.ack({ id, to: sender, text: encodeAck({ id, listener: this.listener, reached }) });
  }

  private record(id: string, reached: number | undefined): void {
    this.seen.set(id, reached);
    evictOldest(this.seen, MAX_SEEN);
  }
}
