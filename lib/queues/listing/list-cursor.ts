/** The string form of the cursor of a message listing. */
import type { ListCursor, ListedState } from '../queue-store.js';

const CURSOR = /^(ready|blocked|outbox|delayed|in-flight):([\w-]{0,64}):(-?1?\d{1,18}):([\w-]{0,64})$/;
const WAITING_SECTIONS: ReadonlySet<string> = new Set(['ready', 'blocked', 'outbox']);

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
