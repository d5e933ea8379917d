/** Updates latch, barrier and counter documents atomically in PostgreSQL or MySQL. */
import { randomBytes } from 'node:crypto';
import type { CallerTimeout } from '../../../common/async/batcher.js';
import type { ChannelSubscription, SqlLink } from '../../../spi/server-link.js';
import { DIALECTS } from '../../../storage/sql/dialect.js';
import { notificationTo, notifierOf, type Notify } from '../../../storage/sql/notifications.js';
import type { TopicEmitter } from '../../topic-emitter.js';
import type { AtomicDocumentStore, LatchMembers, Rule } from '../documents/atomic-document-store.js';
import { reserve } from '../documents/counter-rules.js';
import { OptimisticUpdater, type LoadedDocument, type Update } from '../documents/optimistic-updater.js';
import type { ReserveResult } from '../../latch-store.js';
import { DocumentTable } from './document-table.js';
import { LatchProjection } from './latch-projection.js';

/** With notifications, polling only covers lost ones. */
const POLL_MS = 1_000;
const POLL_WITHOUT_MESSAGES_MS = 250;
/** For a larger batch, reading the whole latch once is cheaper than a search per member. */
const MAX_PROJECTED_BATCH = 200;

export class SqlDocumentStore implements AtomicDocumentStore {
  readonly pollMs: number;
  readonly losesResponses = true;
  readonly maxCount = 10_000;
  private readonly updater: OptimisticUpdater;
  private readonly subscription: ChannelSubscription;
  private readonly nonce = randomBytes(12).toString('base64url');
  private readonly notify: Notify;
  private writes = 0;

  private constructor(
    private readonly link: SqlLink,
    private readonly table: DocumentTable,
    timeout: CallerTimeout,
    private readonly emitter: TopicEmitter,
  ) {
    this.updater = new OptimisticUpdater(timeout, (what, name, batch) => this.load(what, name, batch));
    this.notify = notifierOf(link);
    this.subscription = link.listen(emitter);
    this.pollMs = this.subscription.channel === '' ? POLL_WITHOUT_MESSAGES_MS : POLL_MS;
  }

  static async open(link: SqlLink, timeout: CallerTimeout, emitter: TopicEmitter): Promise<SqlDocumentStore> {
    return new SqlDocumentStore(link, await DocumentTable.open(link), timeout, emitter);
  }

  change<S extends object, T>(
    what: string,
    name: string,
    rule: Rule<S, T>,
    members?: LatchMembers,
  ): Promise<T> {
    return this.updater.change(what, name, rule, members);
  }

  reserve(what: string, name: string, count: number): Promise<ReserveResult> {
    return this.change(what, name, reserve(count));
  }

  subscriberOf(topic: string): string {
    const { channel, mark } = this.subscription;
    if (topic === '') return '';
    return channel === '' ? `|${topic}` : `${channel}|${mark}${topic}`;
  }

  close(): void {
    this.subscription.close();
  }

  private async load(what: string, name: string, batch: readonly Update[]): Promise<LoadedDocument> {
    const projection = this.projectionFor(batch);
    const { nowMs, version: expectedVersion, state } = await this.table.read(what, name, projection);
    return {
      nowMs,
      state,
      commit: async (document, subscribers) => {
        const version = `${this.nonce}${(++this.writes).toString(36)}`;
        // BIGINT cannot store Infinity.
        const untilMs = Math.ceil(Math.min(document?.untilMs ?? 0, Number.MAX_SAFE_INTEGER));
        const write = { name, expectedVersion, version, state: document?.state, untilMs };
        const isWritten = await this.table.write(what, write, projection);
        if (isWritten && subscribers) await this.wake([...subscribers], version);
        return isWritten;
      },
    };
  }

  private projectionFor(batch: readonly Update[]): LatchProjection | undefined {
    const all = batch.map(({ members }) => members);
    if (all.length > MAX_PROJECTED_BATCH || !all.every((members) => members !== undefined)) return undefined;
    const members = { parts: all.flatMap(({ parts }) => parts), calls: all.flatMap(({ calls }) => calls) };
    return new LatchProjection(members, DIALECTS[this.link.kind]);
  }

  private wake(subscribers: readonly string[], version: string): Promise<void> {
    // A subscriber without a channel can still be notified if it is in this process.
    for (const subscriber of subscribers)
      if (subscriber.startsWith('|')) this.emitter.emit(subscriber.slice(1));
    return this.notify(subscribers.map((subscriber) => notificationTo(subscriber, ` ${version}`)));
  }
}
