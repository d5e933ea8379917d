export interface QueueTotals extends Pick<QueueRow, 'waiting' | 'delayed' | 'taken' | 'dead'> {
  readonly count: number;
  /** The number of paused queues; undefined if none. */
  readonly pausedCount?: number;
}

export type QueueCondition = 'no-consumer' | 'stuck' | 'growing' | 'dead' | 'paused';

/** A row of `GET queues?search=mail&condition=growing&offset=20`, or `GET queue?name=…`. */
export interface QueueListRow extends QueueRow {
  /** Worst first. */
  readonly conditions: readonly QueueCondition[];
  /** Recent values of `waiting`, oldest first. */
  readonly trend: readonly number[];
  /** When the counts were read. */
  readonly countedMs?: number;
  /** Set with the condition `stuck`. */
  readonly stuck?: StuckMessage;
}

/** A message that makes no progress. */
export interface StuckMessage {
  readonly id: string;
  readonly key?: string;
  /**
   * - `running`: a consumer has held it for a long time.
   * - `abandoned`: its visibility timeout has ended, and no consumer has taken it over.
   * - `retrying`: its deliveries keep failing.
   * - `unreceived`: its delay has ended, and no consumer has asked for it.
   */
  readonly reason: 'running' | 'abandoned' | 'retrying' | 'unreceived';
  /** The same as text. */
  readonly says: string;
  /** When it was delivered, or became due. */
  readonly sinceMs?: number;
  /** The list that has it. */
  readonly state: 'in-flight' | 'delayed';
}

/** A queue and its message counts. */
export interface QueueRow {
  readonly queue: string;
  readonly waiting: number;
  readonly delayed: number;
  readonly taken: number;
  readonly dead: number;
  readonly oldestMs?: number;
  readonly paused: boolean;
}

/** A dead letter of a queue. */
export interface DeadLetterRow {
  readonly id: string;
  readonly key?: string;
  readonly reason: string;
  readonly deliveries: number;
  readonly diedMs: number;
  readonly error?: string;
  /** The payload's JSON. Sent only to users with write access. */
  readonly data?: string;
}

/** `GET dead-letters?queue=mail&after=…`, oldest first. */
export interface DeadLetterList {
  readonly rows: readonly DeadLetterRow[];
  /** Cursor for the next page; undefined on the last page. */
  readonly next?: string;
}

export interface MessageRow {
  readonly id: string;
  readonly key?: string;
  readonly deliveries: number;
  /** Whether it waits behind another message of its key. */
  readonly blocked: boolean;
  /** The end of its delay or visibility timeout. */
  readonly dueMs?: number;
  /** Set for a message in flight. */
  readonly deliveredMs?: number;
  /** The beginning of the payload's JSON. Sent only to users with write access. */
  readonly data?: string;
}

/** `GET messages?queue=mail&state=waiting&after=…`, in delivery order; `state=delayed` lists by due time, and `state=in-flight` the longest held first. */
export interface MessageList {
  readonly rows: readonly MessageRow[];
  /** Cursor for the next page; undefined on the last page. */
  readonly next?: string;
}
