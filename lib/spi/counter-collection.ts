/** The optional backend capability to change counter documents without reading them first. */

/** The name of the `DocumentCollection` of counters. Nothing watches it, so it needs no notifications. */
export const COUNTER_COLLECTION = 'counters-1';

/** The stored format of a counter. Numbers are strings, because JSON has no bigint. */
export interface StoredCounter {
  readonly value: string;
  /** The highest fencing token seen; '' for none. */
  readonly fence: string;
}

/**
 * Atomic updates of the documents in the collection `counters-1`, whose text is a line with an expiry, followed by JSON that
 * starts with the fields of {@link StoredCounter}. Each write gives the document a new version and keeps the rest of
 * its text. Methods reject only with a `BackendError`, and send a request at most once.
 */
export interface CounterCollection {
  /**
   * Adds to a counter, which is created if it does not exist. A `fence` other than '' is stored too, unless the stored
   * one is higher: then nothing changes.
   *
   * @returns the counter before the update; undefined if nothing changed because the server cannot compute the sum
   */
  add(name: string, by: bigint, fence: string): Promise<StoredCounter | undefined>;

  /**
   * Deletes a document of any version. True if it existed; false can be stale.
   *
   * @param notAfterMs the server's Unix time after which nothing is deleted
   */
  delete(name: string, notAfterMs?: number): Promise<boolean>;
}
