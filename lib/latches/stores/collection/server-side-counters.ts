import { Batcher, type CallerTimeout } from '../../../common/async/batcher.js';
import type { CounterCollection, StoredCounter } from '../../../spi/counter-collection.js';
import type { AddResult } from '../../latch-store.js';
import type { AtomicDocumentStore, Rule } from '../documents/atomic-document-store.js';
import { add, remove, value } from '../documents/counter-rules.js';
import { changeInTime } from '../documents/document-latch-store.js';

type Operation = { readonly what: string; readonly rule: Rule<StoredCounter, unknown> } & (
  | { readonly type: 'add'; readonly by: bigint; readonly fence: string }
  | { readonly type: 'read' }
  | { readonly type: 'remove'; readonly notAfterMs: number | undefined }
);

/**
 * Changes counters with one write and no conflicts between processes. Local operations on a counter that arrive
 * meanwhile share the next write, in FIFO order. Fenced adds and removals use it too, because a compare-and-set would
 * keep losing to such writes.
 */
export class ServerSideCounters {
  private readonly batchers = new Map<string, Batcher<Operation, unknown>>();

  /** @param documents serves reads, and the updates that the server cannot compute */
  constructor(
    private readonly counters: CounterCollection,
    private readonly documents: AtomicDocumentStore,
    private readonly timeout: CallerTimeout,
  ) {}

  add(name: string, by: bigint, fence: string): Promise<AddResult> {
    return this.enqueue(name, { type: 'add', by, fence, what: 'add to the counter', rule: add(by, fence) });
  }

  value(name: string): Promise<bigint> {
    return this.enqueue(name, { type: 'read', what: 'read the counter', rule: value() });
  }

  remove(name: string, notAfterMs?: number): Promise<boolean> {
    return changeInTime(remove(), notAfterMs, (rule) =>
      this.enqueue(name, { type: 'remove', notAfterMs, what: 'remove the counter', rule }),
    );
  }

  private enqueue<T>(name: string, operation: Operation & { rule: Rule<StoredCounter, T> }): Promise<T> {
    let batcher = this.batchers.get(name);
    if (!batcher) {
      batcher = new Batcher({
        send: (batch) => this.send(name, batch),
        batchSize,
        deferred: true,
        timeout: this.timeout,
        onIdle: () => this.batchers.delete(name),
      });
      this.batchers.set(name, batcher);
    }
    return batcher.add(operation) as Promise<T>;
  }

  private async send(name: string, batch: readonly Operation[]): Promise<unknown[]> {
    if (batch[0]?.type === 'remove' && (await this.counters.delete(name, batch[0].notAfterMs))) return [true];
    const adds = batch.filter((operation) => operation.type === 'add');
    const sum = adds.reduce((total, { by }) => total + by, 0n);
    const before = adds[0] && (await this.counters.add(name, sum, adds[0].fence));
    if (before) return replay(batch, before);
    const results = batch.map(({ what, rule }) => this.documents.change(what, name, rule));
    await Promise.allSettled(results);
    return results;
  }
}

/** A removal is sent alone. Adds share a write if they have the same fencing token, so that all or none are refused. */
function batchSize(pending: Iterable<Operation>): number {
  let size = 0;
  let fence: string | undefined;
  for (const operation of pending) {
    if (operation.type === 'remove') break;
    if (operation.type === 'add' && operation.fence !== (fence ??= operation.fence)) break;
    size++;
  }
  return size;
}

/** Derives the result of each operation from the state to which the server has applied them all. */
function replay(batch: readonly Operation[], before: StoredCounter): unknown[] {
  let state = before;
  return batch.map(({ rule }) => {
    // Counter rules do not depend on the time.
    const { result, document } = rule(state, 0);
    if (document) state = document.state as StoredCounter;
    return result;
  });
}
