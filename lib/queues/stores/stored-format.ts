/** Encodings that all queue stores share. They are part of the stored data, so they must not change. */
import { abridgeToSize } from '../../common/errors/abridge.js';
import {
  DEAD_LETTER_CURSOR,
  type NewMessage,
  type DeadLettered,
  type Death,
  type PushResult,
  type Batch,
  type Settlement,
  type StoredDeadLetter,
  type StoredDeadLetterPage,
} from '../queue-store.js';

type Payload = Pick<NewMessage, 'data' | 'metadata'>;

/** The four whitespace characters of JSON, used as base-4 digits. */
const DIGITS = ' \t\r\n';
const SHIFTS = [6, 4, 2, 0];
/** Fits into the SQL column `death`, after the time and the delivery count. */
const MAX_CAUSE_LENGTH = 1_950;
/** Stands in for a message that was pushed directly to a dead-letter queue. */
const NO_DEATH: Death = { reason: '', deliveries: 0, agoMs: 0 };

/**
 * Appends the metadata as whitespace between two newlines. `JSON.parse` ignores it, and the server moves or deletes it
 * with its message, without knowing of it.
 */
export function encodePayload({ data, metadata }: Payload): string {
  if (!metadata) return data;
  let digits = '';
  for (const byte of Buffer.from(metadata))
    for (const shift of SHIFTS) digits += DIGITS.charAt((byte >> shift) & 3);
  return `${data}\n${digits}\n`;
}

/** Relies on `JSON.stringify` never emitting a newline. */
export function decodePayload(stored: string): Payload {
  if (!stored.endsWith('\n')) return { data: stored };
  const data = stored.trimEnd();
  const digits = stored.slice(data.length + 1, -1);
  const bytes = Uint8Array.from({ length: digits.length >> 2 }, (_, at) =>
    SHIFTS.reduce((byte, shift, nth) => byte | (DIGITS.indexOf(digits.charAt(4 * at + nth)) << shift), 0),
  );
  return { data, metadata: Buffer.from(bytes).toString() };
}

/** Returns `reason` or `reason,error`, URL-encoded; '' for a settlement that cannot dead-letter its message. */
export function encodeCause({
  action,
  reason,
  error,
}: Pick<Settlement, 'action' | 'reason' | 'error'>): string {
  if (action === 'ack' || action === 'return') return '';
  const cause = action === 'nack' ? 'nack' : encodeText(reason);
  if (!error) return cause;
  const room = MAX_CAUSE_LENGTH - cause.length - 1;
  return `${cause},${encodeText(abridgeToSize(error, room, (text) => encodeText(text).length))}`;
}

/** The round trip through UTF-8 replaces lone surrogates, which cannot be URL-encoded. */
function encodeText(text: string): string {
  return encodeURIComponent(Buffer.from(text).toString());
}

/** @param stored `time,deliveries,cause`, or '' if the message is not a dead letter; `time` has the unit of `now` */
export function decodeDeath(stored: string, now: number, unitsPerMs = 1): { readonly death?: Death } {
  if (stored === '') return {};
  const [time, ...failure] = stored.split(',');
  return { death: { ...decodeFailure(failure), agoMs: Math.max(0, now - Number(time)) / unitsPerMs } };
}

/** @param list `id,deliveries,cause;` for each message */
export function decodeDeadLettered(list: string): readonly DeadLettered[] {
  if (list === '') return [];
  return list
    .slice(0, -1)
    .split(';')
    .map((entry) => {
      const [id = '', ...failure] = entry.split(',');
      return { id, ...decodeFailure(failure) };
    });
}

function decodeFailure([deliveries, reason = '', error]: readonly string[]): Omit<Death, 'agoMs'> {
  const failure = { reason: decodeURIComponent(reason), deliveries: Number(deliveries) };
  return error ? { ...failure, error: decodeURIComponent(error) } : failure;
}

/** The position of a dead letter in a listing. Letters that early releases stored can share a `place`. */
export interface ListPosition {
  readonly place: string;
  readonly id: string;
}

export function decodeCursor(cursor = ''): ListPosition | undefined {
  const [, place, id] = DEAD_LETTER_CURSOR.exec(cursor) ?? [];
  return place && id ? { place, id } : undefined;
}

/** @param last the position of the last letter, if more follow */
export function deadLetterPage(
  found: readonly (Omit<StoredDeadLetter, 'death'> & { readonly death?: Death })[],
  last: ListPosition | undefined,
): StoredDeadLetterPage {
  const letters = found.map(({ id, key, data, metadata, death = NO_DEATH }) => ({
    id,
    key,
    data,
    death,
    ...(metadata !== undefined && { metadata }),
  }));
  return last ? { letters, next: `${last.place}:${last.id}` } : { letters };
}

/** Returns the leading items that fit into `maxBytes`, and at least one. */
export function withinBytes<T>(
  items: readonly T[],
  maxBytes: number,
  sizeOf: (item: T) => number,
): readonly T[] {
  let bytes = 0;
  const end = items.findIndex((item, nth) => (bytes += sizeOf(item)) > maxBytes && nth > 0);
  return end === -1 ? items : items.slice(0, end);
}

/** @param response lists only duplicates and refused batches, by message index: `3 <id> 7 full` */
export function decodePushResults(response: string, batches: readonly Batch[]): PushResult[] {
  if (response === '') return batches.map((batch) => batch.map(({ id }) => ({ id, duplicate: false })));
  const exceptions = new Map<number, string>();
  const words = response.split(' ');
  for (let at = 0; at < words.length; at += 2) exceptions.set(Number(words[at]), words[at + 1] ?? '');
  let first = 0;
  return batches.map((batch) => {
    const from = first;
    first += batch.length;
    if (exceptions.get(from) === 'full') return 'full';
    return batch.map(({ id }, nth) => {
      const earlier = exceptions.get(from + nth);
      return { id: earlier ?? id, duplicate: earlier !== undefined };
    });
  });
}
