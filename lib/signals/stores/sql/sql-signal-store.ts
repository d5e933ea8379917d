/** The signal store for PostgreSQL and MySQL. */
import { randomBytes } from 'node:crypto';
import type { Bind } from '../../../storage/sql/statements.js';
import { settledWithin } from '../../../common/time/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { CallerTimeout } from '../../../common/async/batcher.js';
import type { Clock } from '../../../common/time/clock.js';
import type { ChannelSubscription, MessageListener, SqlLink } from '../../../spi/server-link.js';
import type { Address } from '../../signal-envelope.js';
import type { PublishRequest, SyncResponse, SignalStore, SyncRequest } from '../../signal-store.js';
import { PollInterval } from './poll-interval.js';
import { SqlSubscriber } from './sql-subscriber.js';
import { SignalSqlExecutor } from './signal-sql-executor.js';
import { SqlPublisher } from './sql-publisher.js';
import { decodeContent } from './encoding.js';

/** The store falls back to polling if its test notification takes longer. */
const ECHO_MS = 1_000;
/** Allows for several polls by both subscriber and publisher. */
const MAX_ACK_DELAY_MS = 2_000;

/**
 * A signal stays in each subscriber's inbox until it is acknowledged, so a lost notification only delays it. Without
 * PostgreSQL's notifications, subscribers and publishers poll.
 *
 * Each statement is its own transaction. A publisher retains before it reads the subscriptions, and a subscriber
 * subscribes before it reads the retained signals, so at least one sees the other.
 */
export class SqlSignalStore implements SignalStore {
  readonly address: Address;
  readonly minAckTimeoutMs = MAX_ACK_DELAY_MS;
  readonly batchesClaims = true;
  readonly pollAcks: (() => Promise<readonly string[]>) | undefined;
  private readonly subscription: ChannelSubscription;
  private readonly pollInterval: PollInterval;
  private readonly subscriber: SqlSubscriber;
  private readonly publisher: SqlPublisher;
  private syncCount = 0;
  private lastSync: Promise<unknown> = Promise.resolve();

  private constructor(
    link: SqlLink,
    private readonly db: SignalSqlExecutor,
    prefix: string,
    timeout: CallerTimeout,
    receiver: MessageListener,
    lacksNotifications: boolean,
  ) {
    const { clock } = timeout;
    this.subscription = link.listen({
      receive: (text) => {
        this.pollInterval.recordNotification();
        receiver.receive(decodeContent(text));
      },
      missed: () => receiver.missed(),
    });
    const { channel, mark } = this.subscription;
    const own = { channel: '', mark: `${prefix}:${randomBytes(12).toString('base64url')}` };
    this.address = lacksNotifications ? own : { channel, mark };
    this.pollInterval = new PollInterval(lacksNotifications, clock);
    this.subscriber = new SqlSubscriber(db, prefix, this.address, clock);
    this.publisher = new SqlPublisher(db, prefix, this.address, timeout);
    this.pollAcks = lacksNotifications ? () => this.publisher.collect() : undefined;
  }

  static async open(
    link: SqlLink,
    prefix: string,
    timeout: CallerTimeout,
    receiver: MessageListener,
  ): Promise<SqlSignalStore> {
    const db = await SignalSqlExecutor.open(link);
    const isNotified = await receivesNotifications(link, db, timeout.clock);
    return new SqlSignalStore(link, db, prefix, timeout, receiver, !isNotified);
  }

  /** Runs serially even after a caller's timeout, because a late statement could undo the next sync. */
  sync(request: SyncRequest): Promise<SyncResponse> {
    const sequence = ++this.syncCount;
    const response = this.lastSync.then(() => {
      if (sequence === this.syncCount) return this.syncNow(request);
      throw new BackendError('a newer subscription update superseded this one', 'denied');
    });
    this.lastSync = response.catch(() => undefined);
    return response;
  }

  private async syncNow(request: SyncRequest): Promise<SyncResponse> {
    const { listener, leaseMs, fetchesUnacked, added, removed, acks } = request;
    const { subscriber, pollInterval, db } = this;
    db.recordOperation();
    if (acks.length > 0) await subscriber.acknowledge(listener, acks);
    const readsInbox = fetchesUnacked || pollInterval.mustPoll;
    if (leaseMs === 0) {
      // Late signals are still acknowledged, because their publishers are waiting.
      const late = readsInbox ? await subscriber.inbox() : [];
      await subscriber.leave();
      return { wasKnown: true, envelopes: late, found: [] };
    }
    const wasKnown = await subscriber.renew(listener, leaseMs);
    if (removed.length > 0) await subscriber.unsubscribe(removed);
    const names = added.map(({ name }) => name);
    const known = names.length > 0 ? await subscriber.subscribe(names) : new Set<string>();
    const inbox = readsInbox ? await subscriber.inbox() : [];
    const kept = await subscriber.retained(added);
    return {
      wasKnown,
      envelopes: inbox,
      found: names.map((name) => ({ isNew: !known.has(name), retained: kept.get(name) ?? [] })),
      pollMs: pollInterval.nextMs(names.length > 0, inbox.length > 0),
    };
  }

  publish(request: PublishRequest): Promise<readonly string[]> {
    this.db.recordOperation();
    return this.publisher.publish(request);
  }

  claim(id: string, claimant: string): Promise<'mine' | 'gone' | 'nobody'> {
    return this.publisher.claims.take(id, claimant);
  }

  close(): void {
    this.subscription.close();
  }
}

/** Sends a test notification, because a connection pooler may accept LISTEN and deliver nothing. */
async function receivesNotifications(link: SqlLink, db: SignalSqlExecutor, clock: Clock): Promise<boolean> {
  const { promise: echo, resolve: onEcho } = Promise.withResolvers<void>();
  const probe = link.listen({ receive: () => onEcho(), missed: () => undefined });
  const { channel, mark } = probe;
  try {
    if (channel === '') return false;
    const notify = (bind: Bind): string => `pg_notify(${bind(channel)}, ${bind(mark)})`;
    await db.query(
      'listen to signals',
      (bind) => `SELECT CASE WHEN ${notify(bind)} IS NULL THEN '' ELSE '' END`,
    );
    return await settledWithin(clock, ECHO_MS, echo);
  } finally {
    probe.close();
  }
}
