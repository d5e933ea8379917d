/** Validates and matches signal names and wildcard patterns. */
import { LockKeyError, quote, show } from '../common/errors/errors.js';

const MAX_LENGTH = 200;
/** A name with n segments matches 2^n patterns, and publishing looks up all of them. */
const MAX_SEGMENTS = 8;
/** Control characters are invisible, and lone surrogates change in transit. */
const FORBIDDEN = /[\p{Cc}\p{Cs}]/u;

/** Fast path: these names are valid without being split. */
const SIMPLE_NAME = new RegExp(`^[\\w:-]+(?:\\.[\\w:-]+){0,${MAX_SEGMENTS - 1}}$`);

/** A named segment in an `@OnSignal` pattern. */
export const PLACEHOLDER = /^<([\p{ID_Start}$_][\p{ID_Continue}$-]*)>$/u;

/** Validates a name to publish: segments separated by dots, as in `order.12`. */
export function checkName(name: unknown): string {
  if (isSimple(name)) return name;
  const segments = segmentsOf(name);
  if (!segments.includes('*')) return segments.join('.');
  throw new LockKeyError(
    `A signal cannot be sent to ${show(name)}: the wildcard "*" is only valid when waiting. Use a full name.`,
    { key: String(name) },
  );
}

/** Validates a name or pattern to wait for; `*` matches one segment. */
export function checkPattern(pattern: unknown): string {
  if (isSimple(pattern)) return pattern;
  const segments = segmentsOf(pattern);
  const placeholder = segments.find((segment) => PLACEHOLDER.test(segment));
  if (placeholder === undefined) return segments.join('.');
  throw new LockKeyError(
    `Cannot wait for ${show(pattern)}: the placeholder ${quote(placeholder)} is only valid in @OnSignal. Use "*" to match any segment.`,
    { key: String(pattern) },
  );
}

/** Returns the name, followed by all patterns that match it. */
export function patternsOf(name: string): readonly string[] {
  let patterns = [''];
  let dot = '';
  for (const segment of name.split('.')) {
    const longer: string[] = [];
    for (const before of patterns) longer.push(before + dot + segment);
    for (const before of patterns) longer.push(`${before}${dot}*`);
    patterns = longer;
    dot = '.';
  }
  return patterns;
}

export function matches(pattern: string, name: string): boolean {
  if (pattern === name) return true;
  const segments = name.split('.');
  const wanted = pattern.split('.');
  return (
    wanted.length === segments.length &&
    wanted.every((segment, at) => segment === '*' || segment === segments[at])
  );
}

/** Returns the segments that the pattern's wildcards match. */
export function valuesIn(pattern: string, name: string): readonly string[] {
  const segments = name.split('.');
  return pattern.split('.').flatMap((segment, index) => (segment === '*' ? (segments[index] ?? []) : []));
}

function isSimple(name: unknown): name is string {
  return typeof name === 'string' && name.length <= MAX_LENGTH && SIMPLE_NAME.test(name);
}

function segmentsOf(name: unknown): readonly string[] {
  if (typeof name !== 'string')
    throw new LockKeyError(`The name of a signal is ${show(name)}; expected a string such as 'order.12'.`);
  const segments = name.split('.');
  const problem = problemOf(name, segments);
  if (problem === undefined) return segments;
  throw new LockKeyError(`${quote(name)} is not a valid signal name: ${problem}.`, { key: name });
}

function problemOf(name: string, segments: readonly string[]): string | undefined {
  if (name.length > MAX_LENGTH) return `it is longer than ${MAX_LENGTH} characters`;
  if (FORBIDDEN.test(name)) return 'it contains control characters or an unpaired surrogate';
  if (segments.includes(''))
    return 'it has an empty segment (was a value missing?); use non-empty segments separated by dots, as in "order.12"';
  if (segments.length > MAX_SEGMENTS)
    return `it has ${segments.length} segments, over the limit of ${MAX_SEGMENTS}; move the rest into the data`;
  const partial = segments.find((segment) => segment.length > 1 && segment.includes('*'));
  return partial === undefined
    ? undefined
    : `"*" must be a whole segment, as in "order.*", not part of ${quote(partial)}`;
}
