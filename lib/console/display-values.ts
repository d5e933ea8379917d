/** Derives display values: truncated strings and grant times. */
import { abridge, abridgeToSize, collapseWhitespace } from '../common/errors/abridge.js';

/** Longer than the names that actions refer to, which must stay intact. */
const MAX_LENGTH = 500;

/** Shortens a long string, ending it with an ellipsis. */
export function ellipsize(text: string, maxLength = MAX_LENGTH): string {
  return text.length > maxLength ? `${text.slice(0, maxLength - 1)}…` : text;
}

/** Shortens a string until its JSON form, without the quotes, fits into `maxBytes`. */
export function ellipsizeBytes(text: string, maxBytes: number): string {
  let short = ellipsize(text, maxBytes);
  while (jsonBytesOf(short) > maxBytes) short = ellipsize(text, Math.floor(short.length * 0.9));
  return short;
}

/** Shortens an error message, keeping its beginning and its end. */
export function abridgeError(message: string): string {
  return abridge(message, MAX_LENGTH);
}

/** An error message on one line for a list, whose JSON form fits into `maxBytes`. */
export function errorSummary(message: string, maxBytes: number): string {
  return abridgeToSize(collapseWhitespace(message), maxBytes, jsonBytesOf);
}

function jsonBytesOf(text: string): number {
  return Buffer.byteLength(JSON.stringify(text)) - 2;
}

const EARLIEST_MS = Date.UTC(2020, 0);
const MAX_SKEW_MS = 60_000;

/**
 * Infers the grant time from a fencing token, which some backends base on Unix microseconds. Undefined if it is no
 * plausible timestamp.
 */
export function grantTimeOf(fence: bigint, nowMs: number): number | undefined {
  const ms = Number(fence / 1_000n);
  return ms >= EARLIEST_MS && ms <= nowMs + MAX_SKEW_MS ? Math.min(ms, nowMs) : undefined;
}
