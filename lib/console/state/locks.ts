/** One holder of a key. A new lock and an internal one have no details. */
export interface HolderRow {
  readonly replica: string;
  readonly fence: string;
  readonly sinceMs?: number;
  readonly expiresMs: number;
  /** The method or call site. */
  readonly site?: string;
  readonly traceId?: string;
  /** Whether `expiresMs` keeps moving while the holder's process runs; undefined without details. */
  readonly renews?: boolean;
  /** The keys that it is itself waiting for; undefined if none. */
  readonly waitsFor?: readonly string[];
}

/** A key with its holders and waiters. */
export interface LockRow {
  /** As stored, and as actions take it. */
  readonly key: string;
  /** The key as callers write it, if that differs and is known. */
  readonly name?: string;
  readonly mode: string;
  readonly holders: readonly HolderRow[];
  /** The number of blocked calls. `line` lists their instances in order, as far as the server knows them. */
  readonly waiting: number;
  readonly line?: readonly string[];
  readonly problem?: 'deadlock' | 'stuck';
}

/** A row of `GET contention`: the waits for one key in the last hour, in all instances. */
export interface ContendedKeyRow {
  readonly key: string;
  readonly name: string;
  readonly waits: number;
  readonly timeouts: number;
  readonly totalWaitMs: number;
  readonly maxWaitMs: number;
}

/**
 * `GET locks?pattern=seat:*&after=…`, or with `offset`, sorted by key. `ticks=hide` omits the `tick:` claims of jobs,
 * `internal=hide` all internal locks unless the pattern names them, `contended` those without waiters, and `stuck`
 * those without a `problem`.
 */
export interface LockPage {
  readonly rows: readonly LockRow[];
  /** Cursor for the next page; undefined on the last page. */
  readonly next?: string;
  readonly count: number;
}
