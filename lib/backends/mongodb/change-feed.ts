/** The one change stream of a process, which wakes its waiters and document watchers. */
import { randomBytes } from 'node:crypto';
import { pause, settledWithin, within } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';
import { COUNTER_COLLECTION } from '../../spi/counter-collection.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { reconnectDelayMs } from '../shared/connection/reconnect-delay.js';
import { NotificationRouter, type WakeupListener } from '../shared/notification-router.js';
import type { ChangeStream, MongodbConnection } from './connection/mongodb-connection.js';
import { failureOf, textOf } from './connection/mongodb-error.js';

/** Starts the `_id` of a versioned document. No lock key contains it. */
export const DOCUMENT_MARK = '#';

/** How long the server holds a read that finds no event. */
const AWAIT_MS = 100;
/** How long it holds a read during a long wait, such as that of a standby for leadership. */
const LONG_AWAIT_MS = 2_500;
/** A wait counts as long after this many consecutive reads without an event. */
const LONG_WAIT_READS = 20;
/**
 * The pause between reads while this process has no waiters or watchers, and listens only for evictions. Reading
 * without a pause is costly: every write to the replica set wakes a held read, so each such process makes a lock cycle
 * about a third more expensive for the server.
 */
const IDLE_MS = 900;
/** A longer silence after the await time means a broken connection. */
const SILENCE_LIMIT_MS = 5_000;
/** How long startup and shutdown wait for the stream. */
const WAIT_LIMIT_MS = 1_000;
/** The stream is reported as broken at this many consecutive failures. Fewer are normal during an election. */
const REPORTED_FAILURE = 5;

interface Change {
  readonly documentKey?: { readonly _id: string };
  /** Space-separated: a channel followed by the owner to wake, or `!` followed by an evicted owner. */
  readonly notice?: string;
}

/**
 * Delivers wake-ups, evictions and document changes from one change stream. After a failure it opens a new stream
 * instead of resuming the old one. Events may have been missed in between, so it then wakes all listeners.
 */
export class ChangeFeed extends NotificationRouter {
  /** Stored in this process's queue entries, so that the server sends it only its own wake-ups. */
  readonly channel = `${randomBytes(6).toString('hex')}=`;
  private readonly watchers = new Map<string, Set<() => void>>();
  private readonly stopping = new AbortController();
  private idling: AbortController | undefined;
  private stream: ChangeStream<Change> | undefined;

  constructor(
    private readonly connection: MongodbConnection,
    context: BackendContext,
  ) {
    super(context);
  }

  /**
   * Opens the stream in the background, and waits up to `WAIT_LIMIT_MS` for it. Never rejects: without a stream,
   * waiters learn of releases from their heartbeats.
   */
  async start(): Promise<void> {
    await settledWithin(
      this.context.clock,
      WAIT_LIMIT_MS,
      new Promise<void>((opened) => {
        void this.run(opened);
      }),
    );
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    this.idling?.abort();
    this.forgetAll();
    this.watchers.clear();
    await this.closeStream();
  }

  override listen(owner: string, listener: WakeupListener): void {
    super.listen(owner, listener);
    this.idling?.abort();
  }

  /** Calls `onChange` whenever the document may have changed. Returns a function that ends the subscription. */
  watch(id: string, onChange: () => void): () => void {
    this.idling?.abort();
    const watchers = this.watchers.get(id) ?? new Set();
    const watcher = (): void => onChange();
    this.watchers.set(id, watchers.add(watcher));
    return () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.watchers.delete(id);
    };
  }

  /** Keeps a stream open until `stop()`, reconnecting with backoff. Calls `opened` whenever one has opened. */
  private async run(opened: () => void): Promise<void> {
    const { clock } = this.context;
    const { signal } = this.stopping;
    let failures = 0;
    while (!signal.aborted) {
      try {
        let isOpen = false;
        // The driver opens a stream lazily. Its first resume token shows that the server has opened it.
        this.open(AWAIT_MS).on('resumeTokenChanged', () => {
          if (isOpen) return;
          isOpen = true;
          opened();
          this.announceGap(failures > 0);
        });
        await this.read(() => (failures = 0));
      } catch (cause) {
        if (signal.aborted) return;
        if (++failures === REPORTED_FAILURE && !this.connection.isClientClosed) this.reportFailure(cause);
        void this.closeStream();
        await pause(clock, reconnectDelayMs(failures), signal);
      }
    }
  }

  private open(awaitMs: number, resumeAfter?: unknown): ChangeStream<Change> {
    return (this.stream = this.connection.watch<Change>(this.pipeline(), awaitMs, resumeAfter));
  }

  /**
   * Reads and dispatches events until the feed stops or the stream fails.
   *
   * The server holds each read for the stream's await time, which is short at first and longer during a long wait. That
   * time is fixed when a stream is opened, so changing it means opening a new stream that resumes where this one ends.
   */
  private async read(onResponse: () => void): Promise<void> {
    const longAwaitMs = Math.max(AWAIT_MS, Math.min(LONG_AWAIT_MS, this.connection.maxAwaitMs));
    let awaitMs = AWAIT_MS;
    let emptyReads = 0;
    while (this.stream) {
      const { stream } = this;
      const change = await within(this.context.clock, awaitMs + SILENCE_LIMIT_MS, stream.tryNext());
      onResponse();
      if (change) this.dispatch(change);
      // The stream ends when the collection is dropped or renamed.
      else if (stream.closed) throw new Error('the server closed it');
      if (this.stopping.signal.aborted) return;
      emptyReads = this.isAwaited && !change ? emptyReads + 1 : 0;
      // Switch to the long await time after `LONG_WAIT_READS` empty reads, and keep it until no listener is left.
      const wasLong = awaitMs > AWAIT_MS;
      const isLong = this.isAwaited && (wasLong || emptyReads >= LONG_WAIT_READS);
      const nextAwaitMs = isLong ? longAwaitMs : AWAIT_MS;
      if (nextAwaitMs !== awaitMs) {
        const { resumeToken } = stream;
        void this.closeStream();
        this.open((awaitMs = nextAwaitMs), resumeToken);
      } else if (!change) await this.pauseWhileIdle();
    }
  }

  /** Whether a lock waiter or a document watcher in this process needs events promptly. */
  private get isAwaited(): boolean {
    return this.hasWaiters || this.watchers.size > 0;
  }

  private async pauseWhileIdle(): Promise<void> {
    if (this.isAwaited) return;
    this.idling = new AbortController();
    await pause(this.context.clock, IDLE_MS, this.idling.signal);
  }

  /** Selects the events that this process needs: its own wake-ups, all evictions, and changes to documents. */
  private pipeline(): object[] {
    // The server logs a pipeline update as a delta or as a replacement, whichever is smaller, so the notice can be in
    // either field.
    const [updated, replaced] = ['updateDescription.updatedFields.notice', 'fullDocument.notice'] as const;
    const isOurs = { $regex: ` (!|${this.channel})` };
    // Counters are excluded, because every addition to one would otherwise cost each process a read.
    const isDocument = { $regex: `^${DOCUMENT_MARK}(?!${COUNTER_COLLECTION}/)` };
    return [
      {
        $match: {
          $or: [
            { [updated]: isOurs },
            // Naming the operation type lets the server skip other updates in its oplog scan.
            { operationType: 'replace', [replaced]: isOurs },
            { 'documentKey._id': isDocument },
          ],
        },
      },
      { $project: { documentKey: 1, notice: { $ifNull: [`$${updated}`, `$${replaced}`] } } },
    ];
  }

  /** Passes an event to the watchers of its document, and delivers the evictions and our wake-ups in its notice. */
  private dispatch({ documentKey, notice }: Change): void {
    if (documentKey) this.notifyWatchers(documentKey._id);
    for (const message of notice?.split(' ') ?? []) {
      if (message.startsWith('!')) this.receive(message);
      else if (message.startsWith(this.channel)) this.receive(message.slice(this.channel.length));
    }
  }

  /** Wakes all waiters and watchers, which may have missed events. After a failure, held locks are revalidated too. */
  private announceGap(hasFailed: boolean): void {
    if (hasFailed) this.context.revalidate();
    this.wakeAll();
    for (const id of Array.from(this.watchers.keys())) this.notifyWatchers(id);
  }

  private notifyWatchers(id: string): void {
    for (const watcher of Array.from(this.watchers.get(id) ?? [])) watcher();
  }

  private reportFailure(cause: unknown): void {
    const serverMessage = textOf(failureOf(cause));
    const message = `The MongoDB change stream cannot be opened (${serverMessage}). Waiters poll until it is back; check the replica set and the changeStream privilege.`;
    this.context.report(
      new BackendError(message, 'denied', { code: 'MONGODB_STREAM_FAILED', serverMessage }),
    );
  }

  private async closeStream(): Promise<void> {
    const { stream } = this;
    this.stream = undefined;
    if (stream) await settledWithin(this.context.clock, WAIT_LIMIT_MS, stream.close());
  }
}
