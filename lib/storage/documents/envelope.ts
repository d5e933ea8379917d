/** The stored format of an expiring document: its expiry in Unix ms, a newline, and the feature's text. */

/** The most that the envelope adds to a text. */
export const ENVELOPE_BYTES = String(Number.MAX_SAFE_INTEGER).length + 1;

export interface ExpiringText {
  readonly text: string;
  /** The server time after which the document may be deleted; Infinity for never. */
  readonly untilMs: number;
}

export function wrap({ text, untilMs }: ExpiringText): string {
  return `${Math.ceil(Math.min(Math.max(untilMs, 0), Number.MAX_SAFE_INTEGER))}\n${text}`;
}

/** Returns undefined if the text has no envelope. */
export function unwrap(stored: string): ExpiringText | undefined {
  const header = /^\d{1,16}\n/.exec(stored)?.[0];
  return header === undefined ? undefined : { text: stored.slice(header.length), untilMs: Number(header) };
}
