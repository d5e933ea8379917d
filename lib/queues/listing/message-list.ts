/** Options and results of listing waiting and delayed messages. */
import { pageQueryOf } from './page-query.js';
import { decodeKey } from '../input/push-options.js';
import type { ListCursor, ListedPage, ListedState, MessageQuery } from '../queue-store.js';

const CURSOR = /^(ready|blocked|outbox|delayed|in-flight):([\w-]{0,64}):(-?1?\d{1,18}):([\w-]{0,64})$/;
const WAITING_SECTIONS: ReadonlySet<string> = new Set(['ready', 'blocked', 'outbox']);

/** Options of `QueueService.listWaiting` and `listDelayed`. */
export interface ListMessagesOptions {
  /**
   * The maximum page size, from 1 to 100. A page also ends at 500 kB, and may be shorter although more follow.
   * Default 20.
   */
  readonly limit?: number;
  /**
   * The `cursor` of the previous page. Default: start with the first message. If the queue changes between pages, a
   * message can be missed or repeated.
   */
  readonly cursor?: string | undefined;
}

/** A waiting or delayed message, read without receiving it. */
export interface QueuedMessage<T = unknown> {
  /** The id that `push` returned. */
  readonly id: string;
  /** The payload. */
  readonly data: T;
  /** The ordering key that it was pushed with. */
  readonly key: string | undefined;
  /** The number of deliveries so far. */
  readonly deliveries: number;
  /** Whether it waits behind another message of its key. False while it is delayed. */
  readonly blocked: boolean;
  /** Set for a delayed message. Negative if it is due and no consumer has asked for messages since. */
  readonly dueInMs?: number;
  /** @internal The age of the delivery of a message in flight. */
  readonly heldMs?: number;
}

/** The result of `QueueService.listWaiting` and `listDelayed`. */
export interface QueuedMessagePage<T = unknown> {
  readonly messages: readonly QueuedMessage<T>[];
  /** Selects the next page; undefined on the last one. */
  readonly cursor: string | undefined;
}

/** The method of `QueueService` that lists the messages in each state. */
export const LIST_METHODS = {
  waiting: 'listWaiting',
  delayed: 'listDelayed',
  'in-flight': 'listInFlight',
} as const;

export function isListedState(state: string): state is ListedState {
  return Object.hasOwn(LIST_METHODS, state);
}

/**
 * Reads one page, skipping those that the store's work limit left empty.
 *
 * @throws LockConfigurationError if an option is invalid
 */
export async function listMessages<T>(
  state: ListedState,
  options: ListMessagesOptions,
  read: (query: MessageQuery) => Promise<ListedPage>,
): Promise<QueuedMessagePage<T>> {
  const query = {
    state,
    ...pageQueryOf(LIST_METHODS[state], options, (text) => decodeListCursor(text, state)),
  };
  let page = await read(query);
  while (page.messages.length === 0 && page.next) page = await read({ ...query, after: page.next });
  const messages = page.messages.map((message) => ({
    ...message,
    data: JSON.parse(message.data) as T,
    key: decodeKey(message.key),
  }));
  return { messages, cursor: page.next && encodeListCursor(page.next) };
}

export function encodeListCursor({ section, group, place, tieBreaker }: ListCursor): string {
  return `${section}:${group}:${place}:${tieBreaker}`;
}

/** Undefined if `text` is not a cursor of a listing of this state. */
export function decodeListCursor(text: string, state: ListedState): ListCursor | undefined {
  const [, section, group = '', place = '', tieBreaker = ''] = CURSOR.exec(text) ?? [];
  if (section === undefined || (WAITING_SECTIONS.has(section) ? 'waiting' : section) !== state)
    return undefined;
  return { section: section as ListCursor['section'], group, place, tieBreaker };
}
