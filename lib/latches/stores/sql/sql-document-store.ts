/** Updates latch, barrier and counter documents atomically in PostgreSQL or MySQL. */
import { randomBytes } from 'node:crypto';
import { Batcher } from '../../../common/batcher.js';
import { pause } from '../../../common/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { Clock } from '../../../common/clock.js';
import type { ChannelSubscription, SqlLink } from '../../../spi/server-link.js';
import type { TopicEmitter } from '../../topic-emitter.js';
import type { AtomicDocumentStore, LatchMembers, Rule } from '../documents/atomic-document-store.js';
import { reserve } from '../documents/counter-rules.js';
import type { ReserveResult } from '../../latch-store.js';
import { DocumentTable } from './document-table.js';
import { LatchProjection } from './latch-projection.js';

/** With notifications, polling only covers lost ones. */
const POLL_MS = 1_000;
const POLL_WITHOUT_MESSAGES_MS = 250;
/** Each conflict means that another process succeeded, so contention can take many attempts. */
const MAX_ATTEMPTS = 100;
const MAX_JITTER_MS = 10;
/** For a larger batch, reading the whole latch once is cheaper than a search per member. */
const MAX_PROJECTED_BATCH = 200;

interface Update {
  readonly rule: Rule<object, unknown>;
  readonly members: LatchMembers | undefined;
  readonly what: string;
}

/**
 * Uses optimistic concurrency: reads a row, changes it locally, and writes it if its version is unchanged. Local
 * updates that arrive meanwhile share the next write.
 */
export class SqlDocumentStore implements AtomicDocumentStore {
  readonly pollMs: number;
  readonly losesResponses = true;
  readonly maxCount = 10_000;
  private readonly batchers = new Map<string, Batcher<Update, unknown>>();
  private readonly subscription: ChannelSubscription;
  private readonly nonce = randomBytes(12).toString('base64url');
  private writes = 0;

  private constructor(
    private readonly link: SqlLink,
    private readonly table: DocumentTable,
    private readonly clock: Clock,
    private readonly emitter: TopicEmitter,
  ) {
    this.subscription = link.listen(emitter);
    this.pollMs = this.subscription.channel === '' ? POLL_WITHOUT_MESSAGES_MS : POLL_MS;
  }

  static async open(link: SqlLink, clock: Clock, emitter: TopicEmitter): Promise<SqlDocumentStore> {
    return new SqlDocumentStore(link, await DocumentTable.open(link), clock, emitter);
  }

  change<S extends object, T>(
    what: string,
    name: string,
    rule: Rule<S, T>,
    members?: LatchMembers,
  ): Promise<T> {
    let batcher = this.batchers.get(name);
    if (!batcher) {
      batcher = new Batcher({
        send: (batch) => this.applyBatch(`${batch[0]!.what} ${name}`, name, batch),
        onIdle: () => this.batchers.delete(name),
      });
      this.batchers.set(name, batcher);
    }
    return batcher.add({ rule, members, what } as Update) as Promise<T>;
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

  private async applyBatch(what: string, name: string, batch: readonly Update[]): Promise<unknown[]> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const projection = this.projectionFor(batch);
      const { nowMs, version: found, state: before } = await this.table.read(what, name, projection);
      let document: { state: object | undefined; untilMs: number } | undefined;
      const subscribers = new Set<string>();
      const results = batch.map(({ rule }) => {
        const change = rule(document ? document.state : before, nowMs);
        if (change.document !== undefined) document = change.document ?? { state: undefined, untilMs: 0 };
        for (const subscriber of change.notify ?? []) subscribers.add(subscriber);
        return change.result;
      });
      if (!document) return results;
      const version = `${this.nonce}${(++this.writes).toString(36)}`;
      // BIGINT cannot store Infinity.
      const untilMs = Math.ceil(Math.min(document.untilMs, Number.MAX_SAFE_INTEGER));
      const write = { name, expectedVersion: found, version, state: document.state, untilMs };
      if (await this.table.write(what, write, projection)) {
        if (subscribers.size > 0) void this.notify([...subscribers], version);
        return results;
      }
      await pause(this.clock, Math.random() * MAX_JITTER_MS);
    }
    throw new BackendError(
      `could not ${what}: ${MAX_ATTEMPTS} attempts conflicted with concurrent updates; nothing was changed`,
      'denied',
    );
  }

  private projectionFor(batch: readonly Update[]): LatchProjection | undefined {
    const all = batch.map(({ members }) => members);
    if (all.length > MAX_PROJECTED_BATCH || !all.every((members) => members !== undefined)) return undefined;
    const members = { parts: all.flatMap(({ parts }) => parts), calls: all.flatMap(({ calls }) => calls) };
    return new LatchProjection(members, this.link.kind === 'postgres');
  }

  /** Never rejects: waiters also poll. */
  private async notify(subscribers: readonly string[], version: string): Promise<void> {
    // A subscriber without a channel can still be notified if it is in this process.
    for (const subscriber of subscribers)
      if (subscriber.startsWith('|')) this.emitter.receive(`${subscriber.slice(1)} `);
    const others = subscribers.filter((subscriber) => !subscriber.startsWith('|'));
    if (others.length === 0) return;
    const text = `SELECT CASE WHEN pg_notify(split_part(ear, '|', 1), substr(ear, strpos(ear, '|') + 1) || $2) IS NULL THEN '' ELSE '' END
      FROM regexp_split_to_table($1, ' ') AS ear`;
    const values = [others.join(' '), ` ${version}`];
    await this.link.ask({ what: 'notify waiters', text, values }).catch(() => undefined);
  }
}
