/** Synchronizes this process's signal subscriptions with the server. */
import { Backoff } from '../common/time/backoff.js';
import { isRetryable } from '../common/time/retry.js';
import { nextTick, queueMicrotask } from '../common/async/native-scheduling.js';
import type { Clock } from '../common/time/clock.js';
import { asError, LockUnavailableError, quote } from '../common/errors/errors.js';
import { PollLoop } from '../common/time/poll-loop.js';
import type { SubscriberRegistry, SignalSubscriber } from './subscriber-registry.js';
import { Inbox, type OutgoingAck, type StoreCaller } from './inbox.js';
import { decodeEnvelope } from './signal-envelope.js';
import { RETRY_BACKOFF, type SyncRequest, type SyncResponse } from './signal-store.js';

/** The maximum number of retained signals replayed to a persistent subscriber. */
const MAX_REPLAYED = 100;
/** The short interval applies while there are one-shot subscribers, whose timeout may be a few seconds. */
const SHORT_HEARTBEAT_MS = 1_000;
const LONG_HEARTBEAT_MS = 10_000;
/** How long after its failure a request is expected to still reach the server. */
const LATE_REQUEST_MS = 60_000;

/**
 * Represents all local subscribers as one listener on the server, with one entry per pattern. One sync request is in
 * flight at a time and carries all changes since the previous one.
 */
export class SubscriptionManager {
  /** Set while syncing fails, when it is unknown whether signals are pending. */
  lastError: Error | undefined;
  private readonly inbox: Inbox;
  /** Subscribers that have not been synced yet. */
  private unsynced = new Set<SignalSubscriber>();
  /** Patterns that may be registered on the server; true once confirmed. */
  private readonly registered = new Map<string, boolean>();
  private removed = new Set<string>();
  /**
   * Patterns whose removal has failed, each with the time until which that request may still arrive and end a later
   * subscription. Every sync adds such a subscription again, which reveals whether it was missing.
   */
  private readonly lateRemovals = new Map<string, number>();
  private acks: OutgoingAck[] = [];
  private fetchesUnacked = false;
  private needsFullSync = false;
  /** Whether the server knows this listener. */
  private isRegistered = false;
  private syncedAtMs = -Infinity;
  private pollMs = Infinity;
  private readonly backoff = new Backoff(RETRY_BACKOFF);
  private readonly loop: PollLoop;

  /** @param listener a globally unique id */
  constructor(
    private readonly listener: string,
    private readonly subscribers: SubscriberRegistry,
    private readonly callStore: StoreCaller,
    private readonly clock: Clock,
    private readonly leaseMs: number,
  ) {
    this.loop = new PollLoop({ clock, poll: (cause) => this.poll(cause === 'timer') });
    this.inbox = new Inbox(listener, subscribers, callStore, (ack) => {
      this.acks.push(ack);
      this.scheduleSync();
    });
  }

  subscribe(subscriber: SignalSubscriber): void {
    this.subscribers.add(subscriber);
    this.removed.delete(subscriber.pattern);
    this.unsynced.add(subscriber);
    this.scheduleSync();
  }

  unsubscribe(subscriber: SignalSubscriber): void {
    this.unsynced.delete(subscriber);
    this.subscribers.delete(subscriber);
    if (this.subscribers.hasPattern(subscriber.pattern) || !this.registered.has(subscriber.pattern)) return;
    this.removed.add(subscriber.pattern);
    this.scheduleSync();
  }

  /** Handles a notification: an encoded envelope, or '' if one must be fetched. */
  receive(text: string): void {
    if (text === '') {
      this.fetchesUnacked = true;
      return this.scheduleSync();
    }
    const envelope = decodeEnvelope(text);
    if (envelope) this.inbox.receive(envelope);
  }

  /** Resyncs everything, because notifications and server state may have been lost. */
  missed(): void {
    if (this.registered.size === 0 && this.subscribers.isEmpty) return;
    this.fetchesUnacked = true;
    this.needsFullSync = true;
    this.scheduleSync();
  }

  /** Unregisters the listener. Call after all subscribers have left. */
  async close(): Promise<void> {
    // A unicast that is claimed now has no subscriber. The last sync must return it, or its sender takes it for received.
    await Promise.all([this.loop.close(), this.inbox.finishClaims()]);
    // otherwise its lease expires
    if (!this.lastError) await this.sync();
  }

  private scheduleSync(): void {
    void this.loop.wake();
  }

  /** Returns the delay until the next sync. */
  private async poll(isHeartbeat: boolean): Promise<number> {
    if (isHeartbeat) this.fetchesUnacked = true;
    // pending continuations run first, because a woken waiter may subscribe again
    await new Promise<void>((resolve) => {
      queueMicrotask(() => nextTick(resolve));
    });
    const pauseMs = await this.sync();
    // the changes that remain decide the next sync, and after a failure they wait for the backoff
    this.loop.cancel();
    return this.nextDelayMs(pauseMs);
  }

  /** @returns the retry delay after a failure */
  private async sync(): Promise<number | undefined> {
    if (!this.hasChanges) return undefined;
    const unsynced = this.takeUnsynced();
    const request = this.nextRequest(unsynced);
    try {
      const response = await this.callStore('wait for signals', (store) => store.sync(request), 'unqueued');
      return this.onSynced(request, response, unsynced) ? undefined : this.backoff.nextMs();
    } catch (error) {
      this.onSyncFailed(request, new Set([...unsynced, ...this.unsynced]), asError(error));
      return this.backoff.nextMs();
    }
  }

  private get hasChanges(): boolean {
    const { unsynced, removed, acks, fetchesUnacked, needsFullSync } = this;
    return unsynced.size + removed.size + acks.length > 0 || fetchesUnacked || needsFullSync;
  }

  /** Each pattern that is sent must be removed later, so none is added while removals fail. */
  private takeUnsynced(): ReadonlySet<SignalSubscriber> {
    if (this.lastError && this.removed.size > 0) return new Set();
    const { unsynced } = this;
    this.unsynced = new Set();
    return unsynced;
  }

  private nextRequest(unsynced: ReadonlySet<SignalSubscriber>): SyncRequest {
    const { subscribers, acks, removed, fetchesUnacked } = this;
    const added = new Map<string, number>();
    // a full sync whose response is lost would hide which patterns were missing
    if (this.needsFullSync && !this.lastError) for (const name of subscribers.patterns) added.set(name, 0);
    for (const [name, untilMs] of this.lateRemovals) {
      if (untilMs <= this.clock.now()) this.lateRemovals.delete(name);
      else if (this.registered.get(name) && subscribers.hasPattern(name) && !this.lastError)
        added.set(name, 0);
    }
    for (const { pattern, isPersistent } of unsynced)
      added.set(pattern, Math.max(added.get(pattern) ?? 0, isPersistent ? MAX_REPLAYED : 1));
    this.acks = [];
    this.removed = new Set();
    this.fetchesUnacked = false;
    this.needsFullSync = false;
    return {
      listener: this.listener,
      leaseMs: subscribers.isEmpty ? 0 : this.leaseMs,
      fetchesUnacked,
      added: [...added].map(([name, maxRetained]) => ({ name, maxRetained })),
      removed: [...removed],
      acks,
    };
  }

  /** @returns false if the server had lost this listener; backing off then prevents a hot loop */
  private onSynced(
    request: SyncRequest,
    response: SyncResponse,
    unsynced: ReadonlySet<SignalSubscriber>,
  ): boolean {
    const { wasKnown, envelopes, found, pollMs = Infinity } = response;
    this.pollMs = pollMs;
    // A failed sync may have registered the listener anew, without its patterns.
    const hasFailed = this.lastError !== undefined;
    const mayHaveExpired = hasFailed && this.clock.now() - this.syncedAtMs > this.leaseMs;
    this.needsFullSync ||= hasFailed && !this.subscribers.isEmpty;
    this.lastError = undefined;
    this.syncedAtMs = this.clock.now();
    const wasDropped = this.isRegistered && (!wasKnown || mayHaveExpired);
    if (!wasDropped && !hasFailed) this.backoff.reset();
    this.isRegistered = request.leaseMs > 0;
    const lost = request.added.filter(({ name }, index) => found[index]?.isNew && this.registered.get(name));
    if (wasDropped || lost.length > 0) {
      const names = new Set(wasDropped ? this.registered.keys() : lost.map(({ name }) => name));
      this.reportMissed(names, unsynced);
    }
    for (const name of request.removed) this.registered.delete(name);
    for (const { name } of request.added) {
      this.registered.set(name, true);
      if (!this.subscribers.hasPattern(name)) this.removed.add(name);
    }
    const retained = new Map(request.added.map(({ name }, index) => [name, found[index]?.retained ?? []]));
    for (const subscriber of unsynced)
      if (this.subscribers.has(subscriber))
        replayRetained(subscriber, retained.get(subscriber.pattern) ?? []);
    for (const text of envelopes) if (text !== '') this.receive(text);
    return !wasDropped;
  }

  private reportMissed(names: ReadonlySet<string>, unsynced: ReadonlySet<SignalSubscriber>): void {
    for (const name of names) {
      this.registered.set(name, false);
      for (const subscriber of this.subscribers.of(name)) {
        if (unsynced.has(subscriber) || this.unsynced.has(subscriber)) continue;
        if (subscriber.isPersistent) this.unsynced.add(subscriber);
        subscriber.fail(missedError(name));
      }
    }
  }

  /** The outcome is unknown. Subscribers keep waiting, because the server may recover before their timeout. */
  private onSyncFailed(
    { added, removed }: SyncRequest,
    unsynced: ReadonlySet<SignalSubscriber>,
    error: Error,
  ): void {
    this.lastError = error;
    // the server keeps envelopes until they are acknowledged
    this.fetchesUnacked = true;
    for (const name of removed) this.lateRemovals.set(name, this.clock.now() + LATE_REQUEST_MS);
    for (const { name } of added) if (!this.registered.has(name)) this.registered.set(name, false);
    for (const name of [...removed, ...added.map((entry) => entry.name)])
      if (!this.subscribers.hasPattern(name)) this.removed.add(name);
    for (const subscriber of unsynced) {
      if (!this.subscribers.has(subscriber)) continue;
      if (!subscriber.isPersistent && !isRetryable(error)) {
        subscriber.fail(error);
        continue;
      }
      this.unsynced.add(subscriber);
      subscriber.onSubscribeFailed(error);
    }
  }

  private nextDelayMs(pauseMs: number | undefined): number {
    if (this.subscribers.isEmpty && this.clock.now() - this.syncedAtMs > this.leaseMs) this.reset();
    if (pauseMs === undefined && this.hasChanges) return 0;
    if (this.registered.size === 0 && this.subscribers.isEmpty) return Infinity;
    const defaultMs = this.subscribers.hasOneShot ? SHORT_HEARTBEAT_MS : LONG_HEARTBEAT_MS;
    return pauseMs ?? Math.min(defaultMs, this.leaseMs / 3, this.pollMs);
  }

  /** Call when the lease has expired, and with it all state on the server. */
  private reset(): void {
    this.registered.clear();
    this.removed.clear();
    this.acks = [];
    this.fetchesUnacked = false;
    this.isRegistered = false;
  }
}

/** `retained` is newest first. A persistent subscriber gets all, oldest first; any other gets the newest. */
function replayRetained(subscriber: SignalSubscriber, retained: readonly string[]): void {
  for (const text of subscriber.isPersistent ? [...retained].reverse() : retained.slice(0, 1)) {
    const envelope = decodeEnvelope(text);
    if (envelope) subscriber.onSignal(envelope);
  }
  subscriber.onSubscribed();
}

function missedError(name: string): LockUnavailableError {
  return new LockUnavailableError(
    `Signals ${quote(name)} may have been missed: the server lost the subscription, for example in a restart without persistence or an outage longer than ttl. Check whether the event has already happened, then wait again.`,
    { key: name },
  );
}
