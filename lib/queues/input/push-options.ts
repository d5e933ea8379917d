/** Options of a push, and their validation. */
import { assertKnownKeys, readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import { JsonSurvey } from '../../common/json/json-survey.js';
import { lossError } from '../../common/json/lossless-json.js';
import { durationMs, type Duration } from '../../common/input/duration.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import type { ResolvedQueue } from './queue-settings.js';
import type { NewMessage } from '../queue-store.js';
import type { OrmTransaction, QueueTransaction } from './queue-transaction.js';

/** Options of `QueueService.pushAll`. */
export interface PushAllOptions {
  /**
   * An open transaction on the queues' PostgreSQL or MySQL database: the object of the driver or ORM, or `true` for
   * the tracked transaction around the caller. Messages are delivered if and only if it commits. `maxLength` does not
   * apply. Default: none.
   *
   * - `push` throws if you pass a pool, or another object that is recognizably not in a transaction. `push` cannot
   *   check a `mysql2` connection, a client of `pg` 8.20 or older, or a Drizzle or postgres.js transaction that has
   *   ended. If you pass one of these objects without an open transaction, the message can be committed at once,
   *   regardless of your other writes.
   * - With `transaction: true`, `push` throws if no tracked transaction surrounds the call, or if the call is inside
   *   several transactions on different connections.
   * - typeorm-transactional and MikroORM can suspend a transaction with the propagation `NOT_SUPPORTED`, but do not
   *   reveal that they have done so. A push with `transaction: true` therefore still joins the suspended transaction,
   *   and is undone if that transaction rolls back.
   * - `dedupe` still discards duplicates, but only after the commit. `push` cannot know the result, and always
   *   returns `duplicate: false`.
   * - `delay` and `ttl` count from the push, not from the commit. If two transactions overlap in time, either one's
   *   messages may be delivered first, even if they have the same `key`.
   * - A backlog in the outbox can delay a message with a high `priority`. If more than 20,000 of a queue's messages
   *   are in the outbox, only the oldest 20,000 and the newest 1,000 are compared by priority. If the high-priority
   *   message has a `key` or `dedupe`, delivery pauses until all earlier messages have moved from the outbox to the
   *   queue.
   * - On PostgreSQL, waiting consumers notice the commit within 250 ms, even if the pushing process exits. If the
   *   process has not pushed to the queue in the last few minutes, the push uses a second connection beside your
   *   transaction's, from the lock backend's pool. If no connection is free, the push still succeeds, but takes up to
   *   500 ms longer.
   */
  readonly transaction?: QueueTransaction | OrmTransaction | boolean;
}

/** Options of `QueueService.push`. */
export interface PushOptions extends PushAllOptions {
  /**
   * Ordering key: messages with the same key are delivered in order, one at a time. Up to 200 characters;
   * default: none.
   */
  readonly key?: string;
  /** Enqueues the message after this delay, measured on the server's clock. Default 0. */
  readonly delay?: Duration;
  /** Messages with a higher priority are delivered first. Default 'normal'. */
  readonly priority?: 'high' | 'normal' | 'low';
  /** Dead-letters the message if processing has not started within this time. Default: no expiry. */
  readonly ttl?: Duration;
  /**
   * Deduplication: for `ttl` (default '5m'), messages with the same `id` are not added, even if this one has
   * left the queue.
   */
  readonly dedupe?: { readonly id: string; readonly ttl?: Duration };
}

/** One message of a `pushAll` batch. */
export interface PushedMessage extends Omit<PushOptions, 'transaction'> {
  readonly data: unknown;
}

/** The result of a push. */
export interface Pushed {
  /** The message id; for a duplicate, the id of the original message. */
  readonly id: string;
  /** Whether the message was skipped because an earlier one had the same `dedupe.id`. */
  readonly duplicate: boolean;
}

const DAY_MS = 86_400_000;
const DELAY = { minMs: 0, maxMs: 365 * DAY_MS };
const TTL = { minMs: 1, maxMs: 365 * DAY_MS };
const MAX_KEY_LENGTH = 200;
const MAX_PAYLOAD_LENGTH = 1_000_000;
const PRIORITIES: ReadonlyMap<unknown, -1 | 0 | 1> = new Map([
  ['high', -1],
  ['normal', 0],
  ['low', 1],
]);
const OPTIONS = optionNames<PushOptions>({
  key: true,
  delay: true,
  priority: true,
  ttl: true,
  dedupe: true,
  transaction: true,
});
const DEDUPE = optionNames<NonNullable<PushOptions['dedupe']>>({ id: true, ttl: true });

/** @throws LockConfigurationError unless it is an array of messages */
export function checkMessages(messages: unknown): readonly PushedMessage[] {
  if (!Array.isArray(messages))
    throw new LockConfigurationError(
      `The messages are ${show(messages)}; expected an array such as [{ data: 1 }].`,
    );
  return Array.from(messages, (message: unknown) => {
    if ((message as PushOptions | undefined)?.transaction !== undefined)
      throw new LockConfigurationError(
        'One of the messages has its own transaction; pass it once, as in pushAll(queue, messages, { transaction }).',
      );
    if (typeof message === 'object' && message !== null && 'data' in message) return message;
    throw new LockConfigurationError(
      `One of the messages is ${show(message)}; put its payload in a data property, as in [{ data: 1 }].`,
    );
  });
}

/** @throws LockConfigurationError if the payload or an option is invalid */
export function createMessage(
  id: string,
  data: unknown,
  options: PushOptions | undefined,
  queue: ResolvedQueue,
): NewMessage {
  const json = serialize(data, queue);
  if (options === undefined) return { id, data: json, key: '', priority: 0, delayMs: 0, ttlMs: Infinity };
  const {
    key,
    delay = 0,
    priority = 'normal',
    ttl,
    dedupe,
  } = readOptions('option of push', options, OPTIONS);
  const rank = PRIORITIES.get(priority);
  if (rank === undefined)
    throw new LockConfigurationError(`priority is ${show(priority)}; expected 'high', 'normal' or 'low'.`);
  if (key !== undefined && queue.newestFirst)
    throw new LockConfigurationError(
      `The queue ${queue.name} is LIFO, so it cannot preserve the order of messages with the key ${show(key)}. Omit the key, or use a FIFO queue.`,
    );
  return {
    id,
    data: json,
    key: key === undefined ? '' : encodeKey('key', key),
    priority: rank,
    delayMs: durationMs('delay', delay, DELAY),
    ttlMs: ttl === undefined ? Infinity : durationMs('ttl', ttl, TTL),
    ...(dedupe !== undefined && { dedupe: resolveDedupe(dedupe) }),
  };
}

function resolveDedupe(dedupe: unknown): { readonly id: string; readonly ttlMs: number } {
  assertKnownKeys('option of dedupe', dedupe, DEDUPE);
  const { id, ttl = '5m' } = dedupe as { readonly id: unknown; readonly ttl?: Duration };
  return { id: encodeKey('dedupe.id', id), ttlMs: durationMs('dedupe.ttl', ttl, TTL) };
}

/** Validates a string and URL-encodes it, so that every server can store it. */
export function encodeKey(option: string, value: unknown): string {
  const isText = typeof value === 'string' && value !== '' && value.length <= MAX_KEY_LENGTH;
  // a lone surrogate cannot be encoded
  if (isText && !/\p{Surrogate}/u.test(value)) return encodeURIComponent(value);
  throw new LockConfigurationError(
    `${option} is ${show(value)}; expected a string of 1 to ${MAX_KEY_LENGTH} characters, such as 'customer-42'.`,
  );
}

/** Decodes {@link NewMessage.key}. */
export function decodeKey(key: string): string | undefined {
  return key === '' ? undefined : decodeURIComponent(key);
}

function serialize(data: unknown, { name, strictPayloads }: ResolvedQueue): string {
  let json: string | undefined;
  let survey: JsonSurvey;
  try {
    survey = new JsonSurvey(data, MAX_PAYLOAD_LENGTH);
    if (!survey.isOversized) json = JSON.stringify(survey.value);
  } catch (cause) {
    throw new LockConfigurationError(
      `The message cannot be serialized as JSON: ${(cause as Error).message}. Push plain values.`,
      { cause },
    );
  }
  const { isOversized, loss } = survey;
  if (isOversized || (json?.length ?? 0) > MAX_PAYLOAD_LENGTH)
    throw new LockConfigurationError(
      `The message is over the limit of ${MAX_PAYLOAD_LENGTH} characters of JSON. Store the data elsewhere and push a reference to it.`,
    );
  if (json === undefined)
    throw new LockConfigurationError(
      `The message is ${show(data)}, which JSON cannot represent. Push a JSON value such as { to: 'anna' } or null.`,
    );
  // Without `strictPayloads`, only the loss of the whole payload is refused.
  if (loss && (strictPayloads || (loss.path === '' && (json === '{}' || json === 'null'))))
    throw lossError(loss, `The message for the queue ${name} cannot be pushed`);
  return json;
}
