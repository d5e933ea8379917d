import { ExpiringCollection } from '../../../../storage/documents/expiring-collection.js';
import { CONFLICT, retryOnConflict } from '../../../../storage/documents/retry-on-conflict.js';
import { errorMessage } from '../../../../common/errors/errors.js';
import type { DocumentCollection } from '../../../../spi/document-link.js';
import {
  hasChanged,
  LOG_RETENTION_MS,
  UNLISTED,
  type ExchangeResult,
  type JobStoreContext,
  type LogAppend,
  type LogPosition,
} from '../../job-log-store.js';
import { decode, encode } from './compressed-json.js';
import { DocumentCache, type CachedSnapshot } from './document-cache.js';
import { writeTimeout } from './write-timeout.js';

/** The stored form of a log. */
interface StoredLog {
  readonly generation: number;
  readonly base?: string | undefined;
  readonly tail: string;
}

interface PendingAppend {
  readonly append: LogAppend;
  readonly positions: readonly LogPosition[];
  readonly deadlineMs: number;
  readonly resolve: (result: ExchangeResult) => void;
  readonly reject: (error: unknown) => void;
}

const EMPTY: StoredLog = { generation: 0, tail: '' };
const WHAT = 'record a job';

/**
 * Keeps each log in one document, `<prefix>:<log>`. To limit conflicts, a process has one write in flight per log, which
 * carries all its waiting entries, and an entry without effect is not written: of the instances that race to start a
 * pending run, only the winner writes.
 */
export class LogDocuments {
  private readonly collection: ExpiringCollection;
  private readonly cache: DocumentCache<StoredLog>;
  private readonly queues = new Map<string, PendingAppend[]>();

  /** @param scope the start of all document names */
  constructor(
    collection: DocumentCollection,
    private readonly scope: string,
    private readonly context: JobStoreContext,
  ) {
    this.collection = new ExpiringCollection(collection, context.clock, (error) =>
      context.warn(`Could not delete expired job records; retrying later: ${errorMessage(error)}`),
    );
    this.cache = new DocumentCache(this.collection, (name, text) => decode(name, text) as StoredLog);
  }

  /** Returns the names of the listed logs. */
  async list(): Promise<string[]> {
    const logs = new Set<string>();
    for await (const page of this.collection.list(this.scope))
      for (const name of page) logs.add(name.slice(this.scope.length));
    return [...logs].filter((log) => !log.startsWith(UNLISTED));
  }

  async read(positions: readonly LogPosition[]): Promise<ExchangeResult> {
    return this.changesIn(await this.fetch(positions), positions);
  }

  append(append: LogAppend, wanted: readonly LogPosition[], deadlineMs: number): Promise<ExchangeResult> {
    const { log, position } = append;
    const positions = [position, ...wanted.filter((other) => other.log !== log)];
    return new Promise((resolve, reject) => {
      const queue = this.queues.get(log);
      this.queues.set(log, [
        ...this.rejectExpired(queue ?? []),
        { append, positions, deadlineMs, resolve, reject },
      ]);
      if (!queue) void this.drain(log);
    });
  }

  async delete(position: LogPosition): Promise<void> {
    const name = this.scope + position.log;
    const stored = (await this.fetch([position])).documents.get(name);
    if (!stored) return;
    const { generation, tail } = stored.value;
    if (hasChanged({ generation, length: tail.length }, position)) return;
    await this.collection.compareAndSet('delete job records', name, stored.version, null);
  }

  close(): Promise<void> {
    return this.collection.close();
  }

  private async drain(log: string): Promise<void> {
    while (this.queues.get(log)?.length) {
      let batch: PendingAppend[] = [];
      try {
        const result = await retryOnConflict(this.context.clock, WHAT, async () => {
          batch.push(...(this.queues.get(log)?.splice(0) ?? []));
          const snapshot = await this.fetch(batch.flatMap(({ positions }) => positions));
          batch = this.rejectExpired(batch);
          return this.write(
            log,
            snapshot,
            batch.map(({ append }) => append),
          );
        });
        for (const { positions, resolve } of batch) resolve(this.changesIn(result, positions, log));
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.queues.delete(log);
  }

  /** Returns the remaining appends. */
  private rejectExpired(appends: readonly PendingAppend[]): PendingAppend[] {
    const nowMs = this.context.clock.now();
    for (const { deadlineMs, reject } of appends) if (deadlineMs <= nowMs) reject(writeTimeout());
    return appends.filter(({ deadlineMs }) => deadlineMs > nowMs);
  }

  /** Returns the snapshot with the entries applied. */
  private async write(
    log: string,
    snapshot: CachedSnapshot<StoredLog>,
    appends: readonly LogAppend[],
  ): Promise<CachedSnapshot<StoredLog> | typeof CONFLICT> {
    const { nowMs, documents } = snapshot;
    const name = this.scope + log;
    const stored = documents.get(name);
    let value = stored?.value ?? EMPTY;
    let last: LogAppend | undefined;
    for (const append of appends) {
      const next = withEntry(value, append, nowMs);
      if (next !== value) last = append;
      value = next;
    }
    if (!last) return snapshot;
    const fitted = this.fit(value, last);
    const content = { text: fitted.text, untilMs: last.expires ? nowMs + LOG_RETENTION_MS : Infinity };
    const version = await this.collection.compareAndSet(WHAT, name, stored?.version, content);
    if (version === undefined) return CONFLICT;
    if (fitted.value !== value)
      this.context.warn(
        `The records of ${log} exceeded the server's limit of ${this.collection.maxBytes} bytes, so its oldest records and pending runs were discarded. Check the job for runs that never end and retries that pile up.`,
      );
    const document = { version, value: fitted.value };
    this.cache.set(name, document);
    documents.set(name, document);
    return snapshot;
  }

  /** Shrinks a log to the size limit. A full log would also refuse the entries that empty it. */
  private fit(value: StoredLog, append: LogAppend): { readonly value: StoredLog; readonly text: string } {
    const text = encode(value);
    if (text.length <= this.collection.maxBytes || !append.reducer) return { value, text };
    const base = append.reducer.shrink(value.base);
    return base === value.base ? { value, text } : this.fit({ ...value, base }, append);
  }

  private fetch(positions: readonly LogPosition[]): Promise<CachedSnapshot<StoredLog>> {
    return this.cache.read([...new Set(positions.map(({ log }) => this.scope + log))]);
  }

  /**
   * @param appended a log that is returned as empty if it is missing. An entry may have had no effect because the server
   *   has lost the log, and its writer would otherwise keep acting on its outdated copy.
   */
  private changesIn(
    { nowMs, documents }: CachedSnapshot<StoredLog>,
    positions: readonly LogPosition[],
    appended?: string,
  ): ExchangeResult {
    const pages = positions.flatMap((position) => {
      const { log } = position;
      const stored = documents.get(this.scope + log)?.value ?? (log === appended ? EMPTY : undefined);
      if (!stored) return [];
      const { generation, base, tail } = stored;
      if (!hasChanged({ generation, length: tail.length }, position)) return [];
      return [{ log, generation, base: generation === position.generation ? undefined : base, tail }];
    });
    return { nowMs, pages };
  }
}

/**
 * Returns the same object if the entry has no effect. An admin action is written even then, because only the new version
 * stops the delayed write of an earlier one.
 */
function withEntry(log: StoredLog, append: LogAppend, nowMs: number): StoredLog {
  const { entry, position, base, reducer, notAfterMs } = append;
  const line = `${nowMs} ${entry}\n`;
  if (reducer) {
    const before = log.tail === '' && log.base !== undefined ? log.base : reducer.reduce(log.base, log.tail);
    const after = reducer.reduce(before, line);
    // based on the time, so that a generation is not reused after data loss
    return after === before && notAfterMs === undefined
      ? log
      : { generation: Math.max(log.generation + 1, nowMs), base: after, tail: '' };
  }
  if (base === undefined || position.generation !== log.generation) return { ...log, tail: log.tail + line };
  return { generation: log.generation + 1, base, tail: log.tail.slice(position.length) + line };
}
