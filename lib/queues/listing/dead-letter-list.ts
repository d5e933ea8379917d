/** Options and results of listing dead letters. */
import { pageQueryOf } from './page-query.js';
import { decodeKey } from '../input/push-options.js';
import {
  DEAD_LETTER_CURSOR,
  type DeadLetterQuery,
  type Death,
  type StoredDeadLetterPage,
} from '../queue-store.js';

/** Options of `QueueService.listDead`. */
export interface ListDeadOptions {
  /** The maximum page size, from 1 to 100. A page also ends at 500 kB, so it may be shorter. Default 20. */
  readonly limit?: number;
  /**
   * The `cursor` of the previous page. Default: start with the oldest. If the queue changes between pages, a message
   * can be missed or repeated.
   */
  readonly cursor?: string | undefined;
}

/** A message in a dead-letter queue. */
export interface DeadLetter<T = unknown> {
  /** The id that `push` returned. */
  readonly id: string;
  /** The payload. */
  readonly data: T;
  /** The ordering key that it was pushed with. */
  readonly key: string | undefined;
  /** Why and when it was dead-lettered. */
  readonly death: Death;
}

/** The result of `QueueService.listDead`. */
export interface DeadLetterPage<T = unknown> {
  /** Oldest first. */
  readonly messages: readonly DeadLetter<T>[];
  /** Selects the next page; undefined on the last one. */
  readonly cursor: string | undefined;
}

/** @throws LockConfigurationError if an option is invalid */
export function queryOf(options: ListDeadOptions): DeadLetterQuery {
  return pageQueryOf('listDead', options, (cursor) => (DEAD_LETTER_CURSOR.test(cursor) ? cursor : undefined));
}

export function pageOf<T>({ letters, next }: StoredDeadLetterPage): DeadLetterPage<T> {
  const messages = letters.map(({ id, data, key, death }) => ({
    id,
    data: JSON.parse(data) as T,
    key: decodeKey(key),
    death,
  }));
  return { messages, cursor: next };
}
