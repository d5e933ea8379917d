/** Combines the pushes to one queue into ordered requests of bounded size. */
import { Batcher } from '../../common/async/batcher.js';
import type { Failure, Outcome } from '../../core/backend-calls/outcome.js';
import { LockConfigurationError, LockUnavailableError } from '../../common/errors/errors.js';
import { CommitWatcher } from './commit-watcher.js';
import type { ResolvedQueue } from '../input/queue-settings.js';
import type { Batch, NewMessage, PushReceipt, PushResult, QueueStore } from '../queue-store.js';
import { RequestSender, unsent, type QueueContext } from '../request-sender.js';

/** The limits of one request, unless a single message or atomic batch exceeds them: a script blocks the server. */
const DEFAULT_MAX_MESSAGES = 50;
/** A store with a higher limit still handles messages with a key or deduplication one by one. */
const MAX_DEPENDENT_MESSAGES = 200;
const MAX_BYTES = 200_000;
/** A batch that cannot be split gets one `callTimeout` for each of these. */
const BYTES_PER_TIMEOUT = 4_000_000;

/** One call of `push` or `pushAll`. */
interface PendingPush {
  readonly messages: Batch;
  /** The results of the messages confirmed so far. */
  readonly results: PushReceipt[];
  /** Undefined if it was sent immediately. */
  readonly queuedAtMs: number | undefined;
}

/** Sends the pushes to one queue in order, one request at a time. Pushes made meanwhile share the next request. */
export class PushBatcher {
  private readonly sender: RequestSender;
  private readonly commits: CommitWatcher;
  private readonly idleListeners: (() => void)[] = [];
  private readonly batcher: Batcher<PendingPush, PushResult> = new Batcher({
    batchSize: (pending) => this.requestFor(pending).batches.length,
    send: (pushes) => this.context.root.run(() => this.send(pushes)),
    onIdle: () => {
      while (this.idleListeners.length > 0) this.idleListeners.pop()?.();
    },
  });

  constructor(
    private readonly store: QueueStore,
    private readonly queue: ResolvedQueue,
    private readonly context: QueueContext,
    name: string,
  ) {
    this.sender = new RequestSender(context, name, { lane: 'pushes', queue: queue.name });
    this.commits = new CommitWatcher(context, store, queue.name);
  }

  /**
   * Atomic if the queue has a `maxLength`. Otherwise a failure leaves a prefix of the messages in the queue.
   *
   * @param messages not empty
   * @throws LockUnavailableError if the server did not confirm all of them
   */
  push(messages: Batch): Promise<PushResult> {
    const queuedAtMs = this.isIdle ? undefined : this.context.clock.now();
    return this.batcher.add({ messages, results: [], queuedAtMs });
  }

  /** Runs on the caller's connection, so it is neither batched nor retried and has no deadline of its own. */
  async pushInTransaction(transaction: object, messages: Batch): Promise<PushResult> {
    const { store, queue } = this;
    if (!store.pushInTransaction)
      throw new LockConfigurationError(
        `Could not push to the queue ${queue.name} in a transaction: its backend is not PostgreSQL or MySQL. Store the queues in the database of the transaction, or push after the commit.`,
      );
    await store.pushInTransaction(transaction, queue, messages);
    await this.commits.watch();
    return messages.map(({ id }) => ({ id, duplicate: false }));
  }

  get isIdle(): boolean {
    return this.batcher.isIdle;
  }

  /** Resolves when no push is pending; undefined if none is now. */
  flush(): Promise<void> | undefined {
    if (this.isIdle) return undefined;
    return new Promise((resolve) => {
      this.idleListeners.push(resolve);
    });
  }

  /** See {@link CommitWatcher.flush}. */
  flushCommits(): Promise<void> | undefined {
    return this.commits.flush();
  }

  private async send(pushes: readonly PendingPush[]): Promise<(PushResult | Promise<PushResult>)[]> {
    const { batches, bytes } = this.requestFor(pushes);
    const limitMs = this.context.calls.limitMs * Math.ceil(bytes / BYTES_PER_TIMEOUT);
    const outcome = await this.sender.send(
      (requestId) => this.store.push(requestId, this.queue, batches),
      limitMs,
    );
    if (!outcome.ok) this.failQueued(pushes, bytes, outcome);
    return pushes.map((push, nth) => this.resultOf(push, outcome, nth, bytes));
  }

  private resultOf(
    push: PendingPush,
    outcome: Outcome<readonly PushResult[]>,
    nth: number,
    bytes: number,
  ): PushResult | Promise<PushResult> {
    const { messages, results } = push;
    const result = outcome.ok ? outcome.value[nth] : undefined;
    if (!result?.length) {
      const rest = results.length === 0 ? '' : ` after the first ${results.length} messages`;
      return Promise.reject(
        unavailable(`push to the queue ${this.queue.name}${rest}`, outcome, sizeAdvice(bytes)),
      );
    }
    if (result === 'full' || result.length === messages.length) return result;
    return results.push(...result) < messages.length ? this.batcher.addFirst(push) : results;
  }

  /**
   * Rejects the pushes that would overtake a failed one of their key, and those that have waited too long for
   * a request of their own to end by their deadline. An oversized request may have failed for its size alone, so a
   * push of at most half that size still gets its turn.
   */
  private failQueued(failed: readonly PendingPush[], bytes: number, { error }: Failure): void {
    const { clock, calls } = this.context;
    const overdueMs = clock.now() - calls.limitMs;
    const isOverdue = (push: PendingPush): boolean =>
      (push.queuedAtMs ?? Infinity) <= overdueMs &&
      (bytes <= MAX_BYTES || this.requestFor([push]).bytes > bytes / 2);
    const keys = new Set(failed.flatMap(keysOf));
    this.batcher.rejectPending((push) => {
      const own = keysOf(push);
      if (!isOverdue(push) && !own.some((key) => keys.has(key))) return undefined;
      for (const key of own) keys.add(key);
      return unavailable(`push to the queue ${this.queue.name}`, unsent(error));
    });
  }

  /** One batch for each of the first pending pushes. Only the last can be partial. */
  private requestFor(pending: Iterable<PendingPush>): { batches: Batch[]; bytes: number } {
    const isAtomic = this.queue.maxLength < Infinity;
    const maxMessages = this.store.batchLimit ?? DEFAULT_MAX_MESSAGES;
    const batches: NewMessage[][] = [];
    let count = 0;
    let dependent = 0;
    let bytes = 0;
    for (const { messages, results } of pending) {
      const batch: NewMessage[] = [];
      for (let at = results.length, next = messages[at]; next; next = messages[++at]) {
        const size = sizeOf(next);
        const isRequired = isAtomic ? batches.length === 0 : count === 0;
        const isFull =
          count >= maxMessages || dependent >= MAX_DEPENDENT_MESSAGES || bytes + size > MAX_BYTES;
        if (isFull && !isRequired) {
          if (!isAtomic && batch.length > 0) batches.push(batch);
          return { batches, bytes };
        }
        batch.push(next);
        count++;
        if (next.key !== '' || next.dedupe) dependent++;
        bytes += size;
      }
      batches.push(batch);
    }
    return { batches, bytes };
  }
}

function sizeOf({ data, key, metadata = '' }: NewMessage): number {
  return Buffer.byteLength(data) + key.length + 4 * metadata.length;
}

/** A server may just close the connection of a request that exceeds its limit. */
function sizeAdvice(bytes: number): string {
  if (bytes <= BYTES_PER_TIMEOUT) return '';
  return ` Its ${Math.round(bytes / 1e6)} MB may exceed the server's limit for one request, such as max_allowed_packet; push fewer messages at once.`;
}

function keysOf({ messages }: PendingPush): string[] {
  return messages.map(({ key }) => key).filter((key) => key !== '');
}

/** @param what as in "push to the queue mail" */
export function unavailable(what: string, outcome: Outcome<unknown>, advice = ''): LockUnavailableError {
  if (outcome.ok)
    return new LockUnavailableError(`Could not ${what}: the server's response contained no result for it.`);
  const { certainty, error } = outcome;
  const rest = certainty === 'unknown' ? ' The outcome is unknown.' : '';
  return new LockUnavailableError(
    `Could not ${what}: ${error.message.replace(/\.?$/, '.')}${rest}${advice}`,
    {
      cause: error,
    },
  );
}
