import type { IndexedCollection, IndexedDocument } from '../../../../spi/indexed-collection.js';
import { requestExpired } from '../../../../storage/deadlines/deadline.js';
import type {
  DueRows,
  ScheduleChange,
  ScheduleFilter,
  SchedulePage,
  ScheduleRow,
  ScheduleRows,
  ScheduleStore,
} from '../../schedule-store.js';

/** Sorts after the rest of any name. */
const MAX_SUFFIX = '\u{10ffff}'.repeat(150);

export const SCHEDULE_INDEXES = [
  ['prefix', 'handler', 'dueMs'],
  ['prefix', 'dueMs'],
  ['prefix', 'handler', 'state', 'id'],
  ['prefix', 'state', 'id'],
];

/** Stores schedules on a document server with indexes, such as MongoDB. The ID of a document is `prefix:name`. */
export class IndexedScheduleStore implements ScheduleStore {
  constructor(
    private readonly collection: IndexedCollection,
    private readonly prefix: string,
  ) {}

  async read(names: readonly string[]): Promise<ScheduleRows> {
    const { collection } = this;
    const [documents, nowMs] = await Promise.all([
      collection.read(names.map((name) => this.idOf(name))),
      collection.nowMs(),
    ]);
    return { nowMs, rows: documents.map(rowOf) };
  }

  async write(changes: readonly ScheduleChange[], notAfterMs?: number): Promise<readonly boolean[]> {
    const applied = await this.collection.write(
      changes.map(({ name, expected, row }) => ({
        id: this.idOf(name),
        expected,
        document: row && this.documentOf(row),
      })),
      notAfterMs,
    );
    // The server reports a passed deadline as a conflict.
    const mayHaveExpired = notAfterMs !== undefined && !applied.includes(true);
    if (mayHaveExpired && (await this.collection.nowMs()) > notAfterMs) throw requestExpired();
    return applied;
  }

  async due(handler: string, limit: number, offset: number): Promise<DueRows> {
    const { collection, prefix } = this;
    const nowMs = await collection.nowMs();
    const [due, [next]] = await Promise.all([
      limit > 0
        ? collection.find({
            where: { prefix, handler, dueMs: { atMost: nowMs } },
            orderBy: 'dueMs',
            offset,
            limit,
          })
        : [],
      collection.find({ where: { prefix, handler, dueMs: { above: nowMs } }, orderBy: 'dueMs', limit: 1 }),
    ]);
    return { nowMs, rows: due.map(rowOf), nextMs: next && rowOf(next).dueMs };
  }

  async overdue(exceptHandlers: readonly string[], ageMs: number, limit: number): Promise<ScheduleRows> {
    const { collection, prefix } = this;
    const nowMs = await collection.nowMs();
    const where = { prefix, handler: { notIn: exceptHandlers }, dueMs: { above: 0, atMost: nowMs - ageMs } };
    return { nowMs, rows: (await collection.find({ where, orderBy: 'dueMs', limit })).map(rowOf) };
  }

  async list({
    prefix,
    handler,
    states,
    after = '',
    limit,
    omitsText,
  }: ScheduleFilter): Promise<SchedulePage> {
    const start = this.idOf(prefix);
    const where = {
      prefix: this.prefix,
      ...(handler !== undefined && { handler }),
      state: { in: states },
      id: { atLeast: start, atMost: start + MAX_SUFFIX, above: this.idOf(after) },
    };
    const documents = await this.collection.find({
      where,
      orderBy: 'id',
      limit: limit + 1,
      ...(omitsText && { omit: 'text' }),
    });
    const rows = documents.slice(0, limit).map(rowOf);
    return { rows, next: documents.length > limit ? rows.at(-1)?.name : undefined };
  }

  private idOf(name: string): string {
    return `${this.prefix}:${name}`;
  }

  private documentOf({ name, version, handler, state, dueMs, text }: ScheduleRow): IndexedDocument {
    return { id: this.idOf(name), version, prefix: this.prefix, handler, state, dueMs: dueMs ?? null, text };
  }
}

function rowOf({ id, version, handler, state, dueMs, text = '' }: IndexedDocument): ScheduleRow {
  return {
    name: id.slice(id.indexOf(':') + 1),
    version,
    handler: String(handler),
    state: String(state),
    dueMs: dueMs === null ? undefined : Number(dueMs),
    text: String(text),
  };
}
