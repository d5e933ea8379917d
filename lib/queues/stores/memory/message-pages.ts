/** Pages through the heaps of an in-memory queue without changing them. */
import type { ListCursor, ListedPage, MessageQuery } from '../../queue-store.js';
import { decodePayload, withinBytes } from '../stored-format.js';
import type { MessageHeap, StoredMessage } from './message-heap.js';

export interface ListedHeap {
  readonly section: ListCursor['section'];
  /** Orders the heaps of one listing. */
  readonly group: number;
  readonly heap: MessageHeap;
}

interface Position {
  readonly place: number;
  readonly nth: number;
}

/** @param heaps sorted by `group` */
export function listHeaps(
  heaps: readonly ListedHeap[],
  { after, limit, maxBytes }: MessageQuery,
  nowMs: number,
): ListedPage {
  const firstGroup = Number(after?.group ?? 0);
  const from = after && { place: Number(after.place), nth: Number(after.tieBreaker) };
  const found: (ListedHeap & Position & { readonly message: StoredMessage; readonly rank: number })[] = [];
  for (const listed of heaps) {
    if (found.length > limit) break;
    if (listed.group < firstGroup) continue;
    // only the ready heap is ranked in µs, and a cursor holds an integer
    const scale = listed.section === 'ready' ? 1 : 1_000;
    const entries = listed.heap
      .entries()
      .map(({ message, rank, nth }) => ({
        message,
        rank,
        nth,
        place: listed.section === 'in-flight' ? message.fence : Math.round(rank * scale),
      }))
      .filter((entry) => !from || listed.group > firstGroup || compare(entry, from) > 0)
      .sort(compare);
    for (const entry of entries.slice(0, limit + 1)) found.push({ ...listed, ...entry });
  }
  const page = withinBytes(found.slice(0, limit), maxBytes, ({ message }) => Buffer.byteLength(message.data));
  const last = page.length < found.length ? page.at(-1) : undefined;
  return {
    messages: page.map(({ section, place, rank, message: { id, data, key, deliveries } }) => ({
      id,
      data: decodePayload(data).data,
      key,
      deliveries,
      blocked: section === 'blocked',
      ...(section === 'delayed' && { dueInMs: Math.round(place / 1_000 - nowMs) }),
      ...(section === 'in-flight' && {
        dueInMs: Math.round(rank - nowMs),
        heldMs: Math.max(0, Math.round(nowMs - place / 1_000)),
      }),
    })),
    next: last && {
      section: last.section,
      group: String(last.group),
      place: String(last.place),
      tieBreaker: String(last.nth),
    },
  };
}

function compare(a: Position, b: Position): number {
  return a.place - b.place || a.nth - b.nth;
}
