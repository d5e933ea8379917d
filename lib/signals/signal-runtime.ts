/** Opens the signal store and connects it to the subscriptions and the publisher of one service. */
import { randomBytes } from 'node:crypto';
import { Lazy } from '../common/async/lazy.js';
import { RootClock, type RootContext } from '../common/async/root-context.js';
import type { Route } from '../core/backend-calls/request-lane.js';
import type { AskInTime } from '../core/server/request-deadlines.js';
import type { ServerAccess } from '../core/server/server-access.js';
import { LockUnavailableError } from '../common/errors/errors.js';
import type { MessageListener } from '../spi/server-link.js';
import { SubscriptionManager } from './subscription-manager.js';
import { SubscriberRegistry, type SignalSubscriber } from './subscriber-registry.js';
import { SignalPublisher, type OutgoingSignal } from './signal-publisher.js';
import { CLAIM_ROUTE, type StoreOperation } from './inbox.js';
import { decodeAck } from './signal-envelope.js';
import type { SignalStore } from './signal-store.js';
import { waitFor, type Signal, type WaitLimits } from './wait.js';
import { MemorySignalStore } from './stores/memory/memory-signal-store.js';
import { RedisSignalStore } from './stores/redis/redis-signal-store.js';
import { SqlSignalStore } from './stores/sql/sql-signal-store.js';

export const KINDS = ['memory', 'redis', 'postgres', 'mysql'] as const;

/** Applies however short the lock TTL is, because an expired listener misses signals. */
const MIN_LEASE_MS = 1_000;

export class SignalRuntime {
  private readonly subscribers = new SubscriberRegistry();
  private readonly subscriptions: SubscriptionManager;
  private readonly publisher: SignalPublisher;
  private readonly store = new Lazy(() =>
    this.connect().catch((error: unknown) => this.rethrowOpenFailure(error)),
  );
  private closing: Promise<void> | undefined;
  private isClosed = false;

  constructor(
    private readonly access: ServerAccess,
    root: RootContext,
  ) {
    const { clock, ttlMs, callTimeoutMs } = access.settings;
    const time = new RootClock(clock, root);
    const callStore = this.callStore.bind(this);
    const leaseMs = Math.max(ttlMs, MIN_LEASE_MS);
    const listener = randomBytes(12).toString('base64url');
    this.subscriptions = new SubscriptionManager(listener, this.subscribers, callStore, time, leaseMs);
    this.publisher = new SignalPublisher(callStore, access, time, callTimeoutMs);
  }

  /** @throws LockConfigurationError if the backend does not support signals */
  async open(): Promise<void> {
    await this.store.get();
  }

  /** @throws synchronously if the signal has aborted or the application is closing */
  wait(patterns: readonly string[], needsAll: boolean, limits: WaitLimits): Promise<readonly Signal[]> {
    if (limits.signal?.aborted) throw limits.signal.reason;
    if (this.closing) throw closed();
    return waitFor(patterns, needsAll, limits, this.subscriptions, this.access.settings.clock);
  }

  subscribe(subscriber: SignalSubscriber): void {
    this.subscriptions.subscribe(subscriber);
  }

  unsubscribe(subscriber: SignalSubscriber): void {
    this.subscriptions.unsubscribe(subscriber);
  }

  broadcast(signal: OutgoingSignal): Promise<number> {
    return this.publisher.broadcast(signal).finally(() => this.closeStoreIfIdle());
  }

  unicast(signal: OutgoingSignal): Promise<boolean> {
    return this.publisher.unicast(signal).finally(() => this.closeStoreIfIdle());
  }

  /** Waits for the acknowledgements of the pending signals, until `endMs` at the latest. */
  drain(endMs: number): Promise<void> {
    return this.publisher.drain(endMs);
  }

  /** Ends all waits, and leaves nothing on the server. Signals can still be sent. */
  close(): Promise<void> {
    return (this.closing ??= this.closeNow());
  }

  private async closeNow(): Promise<void> {
    for (const subscriber of this.subscribers.all()) {
      subscriber.fail(closed());
      this.subscriptions.unsubscribe(subscriber);
    }
    await this.subscriptions.close();
    this.isClosed = true;
    this.closeStoreIfIdle();
  }

  /** Releases the notification channel after shutdown, because a shared backend may outlive this service. */
  private closeStoreIfIdle(): void {
    if (!this.isClosed || !this.publisher.isIdle) return;
    this.store.current?.then(
      (store) => store.close(),
      () => undefined,
    );
    // a later publish reopens the store for its duration
    this.store.reset();
  }

  private async callStore<T>(
    what: string,
    operation: StoreOperation<T>,
    route: Route,
    ask?: AskInTime,
  ): Promise<T> {
    const store = await this.store.get();
    if (ask) return ask(what, (notAfterMs) => operation(store, notAfterMs), route);
    const isBatched = route === CLAIM_ROUTE && store.batchesClaims;
    return this.access.ask(
      what,
      () => operation(store),
      isBatched ? { ...CLAIM_ROUTE, group: 'claims' } : route,
    );
  }

  private async connect(): Promise<SignalStore> {
    const { prefix, clock } = this.access.settings;
    const link = await this.access.link('Signals', KINDS);
    const listener: MessageListener = {
      receive: (text) => {
        const ack = decodeAck(text);
        if (ack) this.publisher.receive(ack);
        else this.subscriptions.receive(text);
      },
      missed: () => this.subscriptions.missed(),
    };
    if (link.kind === 'redis') return new RedisSignalStore(link, prefix, clock, listener);
    if (link.kind !== 'memory') return SqlSignalStore.open(link, prefix, this.access.settings, listener);
    const store = new MemorySignalStore(link, prefix, listener);
    return link.intercept?.(store) ?? store;
  }

  /** A signal that is sent during the shutdown reopens the store, and the connection may close meanwhile. */
  private rethrowOpenFailure(cause: unknown): never {
    if (!this.access.isStopping || cause instanceof LockUnavailableError) throw cause;
    throw new LockUnavailableError('Cannot use signals: the application is shutting down.', { cause });
  }
}

function closed(): LockUnavailableError {
  return new LockUnavailableError('Cannot wait for signals: the application is shutting down.');
}
