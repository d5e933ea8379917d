import { chunksOf } from '../../../../common/collections/chunks.js';
import type { DocumentCollection } from '../../../../spi/document-link.js';
import { DocumentCache, type CachedDocument } from '../../../records/stores/documents/document-cache.js';
import type { ScheduleRow } from '../../schedule-store.js';

const MAX_NAMES_PER_READ = 200;

/** Rows by name, with the versions of their documents. */
export type StoredRows = ReadonlyMap<string, CachedDocument<ScheduleRow>>;

/** Keeps each row in the document `prefix:name`, as a line of JSON followed by the row's text. */
export class ScheduleDocuments {
  private readonly scope: string;
  private readonly cache: DocumentCache<ScheduleRow>;

  constructor(
    private readonly collection: DocumentCollection,
    prefix: string,
  ) {
    this.scope = `${prefix}:`;
    this.cache = new DocumentCache(collection, (name, text) => parse(name.slice(this.scope.length), text));
  }

  async names(): Promise<string[]> {
    const names = new Set<string>();
    for await (const page of this.collection.list(this.scope)) for (const name of page) names.add(name);
    this.cache.retainOnly(names);
    return [...names].map((name) => name.slice(this.scope.length));
  }

  async read(names: readonly string[]): Promise<{ readonly nowMs: number; readonly stored: StoredRows }> {
    const stored = new Map<string, CachedDocument<ScheduleRow>>();
    let nowMs = 0;
    // An empty read returns the time.
    for (const chunk of names.length > 0 ? chunksOf(names, MAX_NAMES_PER_READ) : [[]]) {
      const snapshot = await this.cache.read(chunk.map((name) => this.scope + name));
      for (const document of snapshot.documents.values()) stored.set(document.value.name, document);
      ({ nowMs } = snapshot);
    }
    return { nowMs, stored };
  }

  /** @param expected the version of the document, not of the row */
  async compareAndSet(
    name: string,
    expected: string | undefined,
    row: ScheduleRow | undefined,
  ): Promise<boolean> {
    const version = await this.collection.compareAndSet(
      this.scope + name,
      expected,
      row ? format(row) : null,
    );
    if (version !== undefined) this.cache.set(this.scope + name, row && { version, value: row });
    return version !== undefined;
  }
}

function format({ version, handler, state, dueMs, text }: ScheduleRow): string {
  return `${JSON.stringify({ version, handler, state, dueMs })}\n${text}`;
}

function parse(name: string, document: string): ScheduleRow {
  const end = document.indexOf('\n');
  const { version, handler, state, dueMs } = JSON.parse(document.slice(0, end)) as ScheduleRow;
  return { name, version, handler, state, dueMs, text: document.slice(end + 1) };
}
