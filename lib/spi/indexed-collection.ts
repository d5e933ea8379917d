/** The optional capability of a document link with which the server filters and sorts documents. */

/** A flat document. Strings are compared by their UTF-8 bytes. */
export interface IndexedDocument {
  readonly id: string;
  /** Chosen by the writer, and never reused. */
  readonly version: string;
  /** A field that is null meets no bound. */
  readonly [field: string]: string | number | null;
}

/** The requirements on one field, all of which must hold. */
export interface FieldCondition {
  readonly in?: readonly string[];
  readonly notIn?: readonly string[];
  readonly above?: string | number;
  readonly atLeast?: string | number;
  readonly atMost?: string | number;
}

/** A search that one of the collection's indexes serves. */
export interface IndexedQuery {
  /** By field; a string requires equality. */
  readonly where: Readonly<Record<string, string | FieldCondition>>;
  /** Sorts in ascending order. */
  readonly orderBy: string;
  readonly offset?: number;
  /** At least 1. */
  readonly limit: number;
  /** A field that the caller does not need, and that may be left out. */
  readonly omit?: string;
}

/** A conditional write of one document. */
export interface IndexedChange {
  readonly id: string;
  /** Undefined if the document must not exist. */
  readonly expected: string | undefined;
  /** Undefined deletes the document. */
  readonly document: IndexedDocument | undefined;
}

/** A set of documents with secondary indexes and batched writes. Methods reject only with a `BackendError`. */
export interface IndexedCollection {
  /** Returns the server's time, in whole Unix ms. */
  nowMs(): Promise<number>;

  /** Returns the documents that exist, in any order. Sees every acknowledged write, and none that could be undone. */
  read(ids: readonly string[]): Promise<readonly IndexedDocument[]>;

  /** May return a write that a failover later undoes. */
  find(query: IndexedQuery): Promise<readonly IndexedDocument[]>;

  /**
   * Durably applies each change whose document has the expected version. IDs are distinct.
   *
   * @param notAfterMs the server's Unix time after which no change is applied
   * @returns for each change, whether it was applied or the document is already in the requested state
   */
  write(changes: readonly IndexedChange[], notAfterMs?: number): Promise<readonly boolean[]>;
}
