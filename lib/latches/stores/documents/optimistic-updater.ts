import { Batcher, type CallerTimeout } from '../../../common/async/batcher.js';
import { isDocumentTooLarge } from '../../../storage/documents/expiring-collection.js';
import { CONFLICT, retryOnConflict } from '../../../storage/documents/retry-on-conflict.js';
import type { LatchMembers, NewDocument, Rule } from './atomic-document-store.js';

export interface Update {
  readonly rule: Rule<object, unknown>;
  readonly members: LatchMembers | undefined;
  readonly what: string;
}

/** A document as read from the server. */
export interface LoadedDocument {
  readonly nowMs: number;
  readonly state: object | undefined;
  /**
   * Replaces or deletes the document, then notifies. Returns false if it has changed since the read.
   *
   * @param notify undefined unless the update releases waiters
   */
  commit(document: NewDocument | null, notify: ReadonlySet<string> | undefined): Promise<boolean>;
}

type Load = (what: string, name: string, batch: readonly Update[]) => Promise<LoadedDocument>;

/**
 * Uses optimistic concurrency: reads a document, changes it locally, and writes it if its version is unchanged. Local
 * updates that arrive meanwhile share the next write, in FIFO order.
 */
export class OptimisticUpdater {
  private readonly batchers = new Map<string, Batcher<Update, PromiseSettledResult<unknown>>>();

  constructor(
    private readonly timeout: CallerTimeout,
    private readonly load: Load,
  ) {}

  async change<S extends object, T>(
    what: string,
    name: string,
    rule: Rule<S, T>,
    members?: LatchMembers,
  ): Promise<T> {
    let batcher = this.batchers.get(name);
    if (!batcher) {
      batcher = new Batcher({
        send: (batch) => this.applyBatch(name, batch),
        deferred: true,
        timeout: this.timeout,
        onIdle: () => this.batchers.delete(name),
      });
      this.batchers.set(name, batcher);
    }
    const result = await batcher.add({ rule, members, what } as Update);
    if (result.status === 'rejected') throw result.reason;
    return result.value as T;
  }

  /** Bisects a batch whose result is too large, so that only the oversized updates fail. */
  private async applyBatch(name: string, batch: readonly Update[]): Promise<PromiseSettledResult<unknown>[]> {
    const what = `${batch[0]!.what} ${name}`;
    try {
      const values = await retryOnConflict(this.timeout.clock, what, () => this.attempt(what, name, batch));
      return values.map((value) => ({ status: 'fulfilled', value }));
    } catch (reason) {
      if (batch.length === 1 || !isDocumentTooLarge(reason))
        return batch.map(() => ({ status: 'rejected', reason }));
      const half = Math.ceil(batch.length / 2);
      const first = await this.applyBatch(name, batch.slice(0, half));
      return first.concat(await this.applyBatch(name, batch.slice(half)));
    }
  }

  private async attempt(
    what: string,
    name: string,
    batch: readonly Update[],
  ): Promise<unknown[] | typeof CONFLICT> {
    const loaded = await this.load(what, name, batch);
    const results: unknown[] = [];
    let document: NewDocument | null | undefined;
    let notify: Set<string> | undefined;
    for (const { rule } of batch) {
      const change = rule(document === undefined ? loaded.state : document?.state, loaded.nowMs);
      results.push(change.result);
      if (change.document !== undefined) document = change.document;
      if (change.notify) notify = new Set([...(notify ?? []), ...change.notify]);
    }
    return document === undefined || (await loaded.commit(document, notify)) ? results : CONFLICT;
  }
}
