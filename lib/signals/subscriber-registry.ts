/** Indexes local signal subscribers by pattern and delivers signals to them. */
import type { SignalEnvelope } from './signal-envelope.js';
import { patternsOf } from './signal-name.js';

export interface SignalSubscriber {
  readonly pattern: string;
  /** True if it receives signals until it unsubscribes; false for a one-shot wait. */
  readonly isPersistent: boolean;
  /** Whether a unicast should go to another subscriber for now. */
  declinesUnicast?(): boolean;
  /** @returns whether it accepted the signal */
  onSignal(envelope: SignalEnvelope): boolean;
  /** The server has confirmed the subscription, and retained signals have been delivered. */
  onSubscribed(): void;
  /** An attempt to subscribe failed and will be retried. */
  onSubscribeFailed(error: Error): void;
  /** Signals may have been missed or cannot arrive. Only a persistent subscriber stays subscribed. */
  fail(error: Error): void;
}

export class SubscriberRegistry {
  private readonly groups = new Map<string, Set<SignalSubscriber>>();
  private oneShotCount = 0;

  add(subscriber: SignalSubscriber): void {
    const group = this.groups.get(subscriber.pattern);
    if (group) group.add(subscriber);
    else this.groups.set(subscriber.pattern, new Set([subscriber]));
    if (!subscriber.isPersistent) this.oneShotCount++;
  }

  delete(subscriber: SignalSubscriber): void {
    const group = this.groups.get(subscriber.pattern);
    if (!group?.delete(subscriber)) return;
    if (!subscriber.isPersistent) this.oneShotCount--;
    if (group.size === 0) this.groups.delete(subscriber.pattern);
  }

  has(subscriber: SignalSubscriber): boolean {
    return this.groups.get(subscriber.pattern)?.has(subscriber) === true;
  }

  get isEmpty(): boolean {
    return this.groups.size === 0;
  }

  get hasOneShot(): boolean {
    return this.oneShotCount > 0;
  }

  get patterns(): Iterable<string> {
    return this.groups.keys();
  }

  hasPattern(pattern: string): boolean {
    return this.groups.has(pattern);
  }

  /** Returns a copy, because callbacks may subscribe or unsubscribe. */
  of(pattern: string): readonly SignalSubscriber[] {
    return [...(this.groups.get(pattern) ?? [])];
  }

  all(): readonly SignalSubscriber[] {
    return [...this.groups.values()].flatMap((group) => [...group]);
  }

  /** The number of unicasts with this name that could be accepted now. */
  capacity(name: string): number {
    let capacity = 0;
    for (const pattern of patternsOf(name))
      for (const subscriber of this.groups.get(pattern) ?? [])
        if (!subscriber.declinesUnicast?.()) capacity += subscriber.isPersistent ? Infinity : 1;
    return capacity;
  }

  /** @returns the number of subscribers that accepted the signal */
  deliver(envelope: SignalEnvelope, max = Infinity): number {
    let reached = 0;
    // copied, because callbacks may subscribe or unsubscribe
    const groups: SignalSubscriber[][] = [];
    for (const pattern of patternsOf(envelope.name)) {
      const group = this.groups.get(pattern);
      if (group)
        groups.push(
          envelope.isUnicast
            ? [...group].filter((subscriber) => !subscriber.declinesUnicast?.())
            : [...group],
        );
    }
    for (const group of groups)
      for (const subscriber of group) if (reached < max && subscriber.onSignal(envelope)) reached++;
    return reached;
  }
}
