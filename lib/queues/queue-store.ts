import type { RenewOutcome } from '../spi/lock-backend.js';

/**
 * By which the server knows a step again when its answer was lost, and it is sent once more. The steps of one sender on one
 * queue come one at a time, with rising numbers.
 */
export interface StepMark {
  /** Out of `[A-Za-z0-9_-]`, at most 32 characters. */
  readonly sender: string;
  readonly number: number;
}

/** What holds for a queue; those who share one say the same of it. */
export interface QueueRules {
  /** Out of `[A-Za-z0-9_./@:-]`, at most 128 characters; with `:dead` at its end, the dead letters of the queue before that. */
  readonly name: string;
  /** Whether what came last is taken first. */
  readonly newestFirst: boolean;
  /** How many messages may be inside: waiting, delayed and in flight. `Infinity`: no limit. */
  readonly maxLength: number;
  /** After so many deliveries a message is a dead letter. `Infinity`: never. */
  readonly maxDeliveries: number;
  /** How many dead letters there may be. `Infinity`: no limit. */
  readonly maxDead: number;
  /**
   * How long a dead letter is kept, from its death. Only `serve` on the source queue reads this value, and records it on the
   * server for all other operations. A tool that runs with default settings therefore cannot shorten the retention.
   */
  readonly keepDeadMs: number;
}

/** A message that is to be put into a queue. */
export interface Arrival {
  /** Unique; out of `[A-Za-z0-9_-]`, at most 48 characters. */
  readonly id: string;
  /** JSON. */
  readonly data: string;
  /** Opaque text that accompanies the payload, such as trace context. Each UTF-8 byte takes four bytes of storage. */
  readonly metadata?: string;
  /** Messages of one key are delivered in order and one at a time; '' for none. No `|` in it, at most 1,800 characters. */
  readonly key: string;
  /** -1 is taken before 0, and that before 1. Never reorders the messages of one key. */
  readonly priority: -1 | 0 | 1;
  /** It counts as pushed when so much time has passed; until then it is in nobody's way. */
  readonly delayMs: number;
  /** When no delivery has begun by then, it becomes a dead letter. `Infinity`: never. */
  readonly ttlMs: number;
  /** While a message with that `id` is remembered, whatever has become of it, this one is not added. */
  readonly dedupe?: { readonly id: string; readonly ttlMs: number };
}

/** What came of an arrival: its own id, or that of the message before it that had the same `dedupe.id`. */
export interface Arrived {
  readonly id: string;
  readonly duplicate: boolean;
}

/** One message, in the hands of one consumer. */
export interface Delivery {
  readonly id: string;
  readonly data: string;
  readonly key: string;
  /** The number of this delivery: above all that this queue gave out before, over restarts and fail-overs as well. */
  readonly fence: string;
  /** This one included. */
  readonly deliveries: number;
  readonly metadata?: string;
  /** Set if the previous attempt ended by visibility timeout, as after a crash. A `return` keeps it; a `nack` clears it. */
  readonly afterTimeout?: true;
  /** Of a dead letter. */
  readonly death?: Death;
}

/** Dead-letter metadata: why and when a message was moved to the dead-letter queue. */
export interface Death {
  readonly reason: string;
  readonly deliveries: number;
  /** Milliseconds between dead-lettering and this delivery. */
  readonly agoMs: number;
  /** The error of the last attempt, if the consumer reported one. Long text is truncated. */
  readonly error?: string;
}

/** A message that an operation moved to the dead-letter queue. */
export interface DeadLettered extends Omit<Death, 'agoMs'> {
  readonly id: string;
}

/** A dead letter, read without receiving it. */
export interface StoredDeadLetter extends Pick<Delivery, 'id' | 'data' | 'key' | 'metadata'> {
  readonly death: Death;
}

/** Selects a page of dead letters. */
export interface DeadLetterQuery {
  /** `next` of the previous page; matches {@link DEAD_LETTER_CURSOR}. */
  readonly after?: string;
  /** From 1 to 100. */
  readonly limit: number;
  /** As {@link Service.maxBytes}. */
  readonly maxBytes: number;
}

/** The position and the id of the last dead letter of a page. */
export const DEAD_LETTER_CURSOR = /^(-?\d{1,18}):([\w-]{1,64})$/;

/** Dead letters, oldest first. */
export interface StoredDeadLetterPage {
  readonly letters: readonly StoredDeadLetter[];
  /** Absent on the last page. */
  readonly next?: string;
}

/** `full`: the source queue has reached its `maxLength`, so the dead letter stays. */
export type RetryOutcome = 'retried' | 'missing' | 'full';

/**
 * A connection with an open transaction on the database of the queues: a `pg` client, a `mysql2` connection, a TypeORM
 * `EntityManager` or `QueryRunner`, or an adapter whose `query` returns a promise.
 */
export interface QueueTransaction {
  /** Runs one statement with the driver's placeholders (`$1` or `?`). The result is awaited and ignored. */
  query(sql: string, values: string[]): unknown;
}

/**
 * How a delivery ends. It counts when no later delivery of the message has begun, also after its time: then the work is done,
 * and nobody else has begun it.
 *
 * - `ack`: the message is gone, and the next one of its key may go.
 * - `nack`: it takes its old place, after `delayMs`; a dead letter, when this was its last delivery.
 * - `return`: nobody began with it: it takes its old place, and the delivery does not count.
 * - `bury`: it is a dead letter from now on, for that `reason`.
 */
export interface Ending {
  readonly how: 'ack' | 'nack' | 'return' | 'bury';
  readonly id: string;
  readonly fence: string;
  readonly delayMs: number;
  readonly reason: string;
  /** Stored as {@link Death.error} if this `nack` or `bury` dead-letters the message. The store truncates it. */
  readonly error?: string;
}

/** What a process wants of a queue at one moment. */
export interface Service {
  /** Done before anything is taken, so that what they free can be taken. */
  readonly endings: readonly Ending[];
  /** How many messages to take at most; 0 for none. */
  readonly take: number;
  /** Limits the total stored size of the payloads taken. The first message is taken whatever its size. Default: no limit. */
  readonly maxBytes?: number;
  /** How long each of them is kept from others, from now on by the server's clock. */
  readonly visibilityMs: number;
  /**
   * Whether this process waits for more when it gets fewer than `take`: then it is told by `QueueEar.wake`, and it asks
   * again by itself after `lookMs` or `Served.nextMs`, whichever is sooner.
   */
  readonly waits: boolean;
  readonly lookMs: number;
  /**
   * Whether this process, while it waits, takes a message that is handed to it (`QueueEar.hand`) in place of being told to ask;
   * a store may do so.
   */
  readonly byHand: boolean;
  /**
   * `Served.last`, or the fence of what was handed over since; '0' at first. A message that was handed to this process with a
   * higher one has not arrived, and is taken by this step.
   */
  readonly seen: string;
  /** Nobody waits here any more: this process need not be told. `visibilityMs` and `byHand` are those of the step that waited. */
  readonly leaves: boolean;
}

export interface Served {
  /** Of each ending, whether it counted. */
  readonly ended: readonly boolean[];
  readonly taken: readonly Delivery[];
  /** When the next message may come back or come due, for who waits; `Infinity` when nothing is on its way. */
  readonly nextMs: number;
  /** How many messages would be dead letters, had there been room for them: nobody gets them. */
  readonly stuck: number;
  /**
   * Fewer than `take` were taken because of `maxBytes` or the work limit of one operation. The queue may not be empty, so
   * request again at once.
   */
  readonly more: boolean;
  readonly deadLettered: readonly DeadLettered[];
  /** Where messages are handed over: all that were before this answer have no higher fence. */
  readonly last?: string;
}

/** A delivery that goes on. */
export interface Keeping {
  readonly queue: string;
  readonly id: string;
  readonly fence: string;
  readonly visibilityMs: number;
}

/** The message counts of a queue. */
export interface QueueCounts {
  /** Messages that are ready for delivery or queued behind others with the same key. */
  readonly waiting: number;
  readonly delayed: number;
  readonly inFlight: number;
  readonly dead: number;
  readonly paused: boolean;
  /** How long the oldest deliverable message has waited; absent if there is none. */
  readonly oldestAgeMs?: number;
}

/** Who hears that there may be something to take. */
export interface QueueEar {
  /** A hint: late, lost and for nothing are legal; the server's answer decides. Must not throw. */
  wake(queue: string): void;
  /** Hints may have been lost: everybody who waits had better ask. Must not throw. */
  wakeAll(): void;
  /**
   * A message that was taken for this process while it waited, for `visibilityMs` from then on. It may come late, twice or
   * never; as long as `Service.seen` is below its fence, the next step brings it. Must not throw.
   */
  hand(queue: string, delivery: Delivery, visibilityMs: number): void;
}

/**
 * Where queues are kept: single steps on a server. Time, waiting, renewal, retries and the order of steps are above it, once
 * for all stores.
 *
 * 1. A method is one atomic step. No timers, retries or logs in it. It rejects with a `BackendError` only, which says whether
 *    the step is `denied` (nothing was done) or `unknown`. To settle never is legal.
 * 2. A step with a {@link StepMark} is done once. The last one of its sender, sent again, is answered as it was, but for
 *    deliveries that are others' by now; it is remembered for a minute at least. An older one is `denied`.
 * 3. The server's clock decides, and no client's.
 * 4. Nothing takes longer because a queue is long. What there may be many of is done in parts of a few hundred.
 * 5. Whoever takes sees to what is due: deliveries whose time is over take their old place, or are dead letters after the last
 *    one, and delayed messages come in. Nobody else has to live for that.
 * 6. Those without a key are taken in the order in which they were pushed, and so are those of one key, the next of which is
 *    out of reach until the one before it has gone or is dead. A delayed message counts as pushed when it is due.
 * 7. A message is in exactly one queue. One that would be a dead letter when there is no room for more stays where it is, and
 *    no consumer sees it.
 * 8. What is pushed, comes back or comes due wakes one process that waits; whoever takes and leaves some wakes the next.
 * 9. Receiving, counting and every operation on dead letters first delete a batch of those whose retention has ended.
 */
export interface QueueStore {
  /**
   * Before anything else, where there is one: makes what is missing on the server.
   *
   * @throws BackendError: `unknown` when it may succeed in a moment, else it says what to do
   */
  open?(): Promise<void>;

  /** Set by `open` if the store works with reduced functionality; the caller logs it. */
  readonly warning?: string | undefined;

  /**
   * SQL stores only: adds messages if and only if the caller's transaction commits. Uses no other connection and locks nothing
   * that others need, so `maxLength` does not apply and duplicates are dropped after the commit. Must not be retried.
   *
   * @throws LockConfigurationError if `transaction` is unusable or the schema is outdated
   * @throws the driver's error, unchanged
   */
  pushInTransaction?(
    transaction: QueueTransaction,
    rules: QueueRules,
    arrivals: readonly Arrival[],
  ): Promise<void>;

  /** Each batch is added as a whole, or refused as a whole (`full`) when the queue has no room for it. */
  push(
    mark: StepMark,
    rules: QueueRules,
    batches: readonly (readonly Arrival[])[],
  ): Promise<readonly (readonly Arrived[] | 'full')[]>;

  /** Ends deliveries, and begins others. */
  serve(mark: StepMark, rules: QueueRules, service: Service): Promise<Served>;

  /**
   * Sets the time of each delivery to its `visibilityMs` from now on. `gone` when a later one has begun, or the message has
   * gone. All of them are of one server.
   */
  keep(deliveries: readonly Keeping[]): Promise<readonly RenewOutcome[]>;

  /** Anything that is equal for two queues whose deliveries one `keep` may have. */
  serverOf(queue: string): unknown;

  /** After that nothing is taken from it, until it is resumed. */
  pause(queue: string, paused: boolean): Promise<void>;

  count(queue: string): Promise<QueueCounts>;

  /** Which queues there are, without those of dead letters: some in each step, or none, and some more than once. */
  names(): AsyncIterable<readonly string[]>;

  /**
   * Puts dead letters back to the end of their queue, as if they were new, at most `most` of them and as many as there is room
   * for. Says how many.
   */
  redrive(rules: QueueRules, most: number): Promise<number>;

  /**
   * Lists the dead letters of the source queue `queue`. Like `redrive`, `retryDead` and `deleteDead`, it ignores those that a
   * consumer of the dead-letter queue holds or has delayed.
   */
  listDead(queue: string, query: DeadLetterQuery): Promise<StoredDeadLetterPage>;

  /** Redrives one dead letter. `id` may be any string. */
  retryDead(rules: QueueRules, id: string): Promise<RetryOutcome>;

  /** Deletes one dead letter of the source queue `queue`; false if it is missing. `id` may be any string. */
  deleteDead(queue: string, id: string): Promise<boolean>;

  /** Removes messages that are not in flight, at most `most` of them. Says how many. */
  purge(queue: string, most: number): Promise<number>;

  /** Nobody waits any more. */
  close(): void;
}
