import { evictOldest } from '../../../../common/collections/evict-oldest.js';
import type { DocumentCollection } from '../../../../spi/document-link.js';

/** Bounds the memory for documents that are no longer read, such as those of removed jobs. */
const MAX_CACHED = 20_000;

export interface CachedDocument<T> {
  readonly version: string;
  readonly value: T;
}

export interface CachedSnapshot<T> {
  readonly nowMs: number;
  /** The requested documents that exist, by name. */
  readonly documents: Map<string, CachedDocument<T>>;
}

/** Validates cached documents on every read, and transfers and parses only those that have changed. */
export class DocumentCache<T> {
  private readonly cached = new Map<string, CachedDocument<T>>();

  constructor(
    private readonly collection: Pick<DocumentCollection, 'read'>,
    private readonly parse: (name: string, text: string) => T,
  ) {}

  async read(names: readonly string[]): Promise<CachedSnapshot<T>> {
    const known = names.map((name) => this.cached.get(name));
    const snapshot = await this.collection.read(
      names.map((name, index) => ({ name, knownVersion: known[index]?.version })),
    );
    const documents = new Map<string, CachedDocument<T>>();
    for (const [index, name] of names.entries()) {
      const stored = snapshot.documents[index];
      const document =
        stored?.text === undefined
          ? stored && known[index]
          : { version: stored.version, value: this.parse(name, stored.text) };
      this.set(name, document);
      if (document) documents.set(name, document);
    }
    return { nowMs: Math.floor(snapshot.nowMs), documents };
  }

  /** Evicts the least recently used document if the cache is full. */
  set(name: string, document: CachedDocument<T> | undefined): void {
    this.cached.delete(name);
    if (document) this.cached.set(name, document);
    evictOldest(this.cached, MAX_CACHED);
  }

  retainOnly(names: ReadonlySet<string>): void {
    for (const name of this.cached.keys()) if (!names.has(name)) this.cached.delete(name);
  }
}
