/** Shortens error messages. An ORM prints its statement first and the reason last, so the middle is left out. */

const GAP = ' … ';
const TAIL_SHARE = 0.6;

/** Keeps the beginning and the end of a text, in at most `maxLength` characters. */
export function abridge(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const room = maxLength - GAP.length;
  if (room <= 0) return '';
  const tailLength = Math.ceil(room * TAIL_SHARE);
  // a cut must not leave half of a surrogate pair
  const head = text.slice(0, room - tailLength).replace(/[\ud800-\udbff]$/, '');
  const tail = text.slice(-tailLength).replace(/^[\udc00-\udfff]/, '');
  return head + GAP + tail;
}

/** Like {@link abridge}, for a limit on the encoded text. `sizeOf` counts at least 1 for each character. */
export function abridgeToSize(text: string, maxSize: number, sizeOf: (text: string) => number): string {
  let short = abridge(text, maxSize);
  while (short !== '' && sizeOf(short) > maxSize) short = abridge(text, Math.floor(short.length * 0.9));
  return short;
}

/** Joins the lines of a message for a list. The first line alone may be empty, as Prisma's is, or `[`, as Zod's is. */
export function collapseWhitespace(text: string): string {
  return text.replace(/\s+/g, ' ').trim();
}
