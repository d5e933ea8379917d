/** Updates latch, barrier and counter documents atomically in PostgreSQL or MySQL. */
import { randomBytes } from 'node:crypto';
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

interface Pending {
  readonly rule: Rule<object, unknown>;
  readonly members: LatchMembers | undefined;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Uses optimistic concurrency: reads a row, changes it locally, and writes it if its version is unchanged. Local
 * updates that arrive meanwhile share the next write.
 */
export class SqlDocumentStore implements AtomicDocumentStore {
  readonly pollMs: number;
  readonly losesResponses = true;
  readonly maxCount = 10_000;
  private readonly lines = new Map<string, Pending[]>();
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
    return new Promise((resolve, reject) => {
      const pending = { rule, members, resolve, reject } as Pending;
      const line = this.lines.get(name);
      if (line) {
        line.push(pending);
        return;
      }
      const begun = [pending];
      this.lines.set(name, begun);
      void this.serve(what, name, begun);
    });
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

  private async serve(what: string, name: string, line: Pending[]): Promise<void> {
    while (line.length > 0) {
      const batch = line.splice(0);
      await this.applyBatch(`${what} ${name}`, name, batch).then(
        (results) => batch.forEach(({ resolve }, nth) => resolve(results[nth])),
        (error: unknown) => batch.forEach(({ reject }) => reject(error)),
      );
    }
    this.lines.delete(name);
  }

  private async applyBatch(what: string, name: string, batch: readonly Pending[]): Promise<unknown[]> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const projection = this.projectionFor(batch);
      const { nowMs, version: found, state: before } = await this.table.read(what, name, projection);
      let cell: { state: object | undefined; untilMs: number } | undefined;
      const subscribers = new Set<string>();
      const results = batch.map(({ rule }) => {
        const change = rule(cell ? cell.state : before, nowMs);
        if (change.document !== undefined) cell = change.document ?? { state: undefined, untilMs: 0 };
        for (const subscriber of change.notify ?? []) subscribers.add(subscriber);
        return change.result;
      });
      if (!cell) return results;
      const version = `${this.nonce}${(++this.writes).toString(36)}`;
      // BIGINT cannot store Infinity.
      const untilMs = Math.ceil(Math.min(cell.untilMs, Number.MAX_SAFE_INTEGER));
      if (
        await this.table.write(
          what,
          { name, expectedVersion: found, version, state: cell.state, untilMs },
          projection,
        )
      ) {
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

  private projectionFor(batch: readonly Pending[]): LatchProjection | undefined {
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
