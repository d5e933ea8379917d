import { LockKeyError, quote, show } from '../common/errors.js';

const LONGEST = 200;
/** A name has up to 2 to that power patterns, all of which are looked for when it is sent. */
const MOST_PARTS = 8;
/** They would not look different to a person, or not arrive as they were sent. */
const UNUSUAL = /[\p{Cc}\p{Cs}]/u;

/** Nothing can be wrong with these, so they need not be taken apart. */
const USUAL = new RegExp(`^[\\w:-]+(?:\\.[\\w:-]+){0,${MOST_PARTS - 1}}$`);

/** What stands for a part in the name of `@OnSignal`, and has a name itself. */
export const PLACE = /^<([\p{ID_Start}$_][\p{ID_Continue}$-]*)>$/u;

/** The name of a signal that is sent: parts between dots, as in `order.12`. */
export function checkName(name: unknown): string {
  if (isUsual(name)) return name;
  const parts = partsOf(name);
  if (!parts.includes('*')) return parts.join('.');
  throw new LockKeyError(
    `A signal cannot be sent to ${show(name)}: the wildcard "*" is only valid when waiting. Use a full name.`,
    { key: String(name) },
  );
}

/** What somebody waits for: a name, or a pattern in which `*` stands for any one part. */
export function checkPattern(pattern: unknown): string {
  if (isUsual(pattern)) return pattern;
  const parts = partsOf(pattern);
  const place = parts.find((part) => PLACE.test(part));
  if (place === undefined) return parts.join('.');
  throw new LockKeyError(
    `Cannot wait for ${show(pattern)}: the placeholder ${quote(place)} is only valid in @OnSignal. Use "*" to match any segment.`,
    { key: String(pattern) },
  );
}

/** A name and all patterns that it matches: itself first. */
export function patternsOf(name: string): readonly string[] {
  let patterns = [''];
  let dot = '';
  for (const part of name.split('.')) {
    const longer: string[] = [];
    for (const before of patterns) longer.push(before + dot + part);
    for (const before of patterns) longer.push(`${before}${dot}*`);
    patterns = longer;
    dot = '.';
  }
  return patterns;
}

/** Whether somebody who waits for that hears a signal of that name. */
export function matches(pattern: string, name: string): boolean {
  if (pattern === name) return true;
  const parts = name.split('.');
  const wanted = pattern.split('.');
  return wanted.length === parts.length && wanted.every((part, at) => part === '*' || part === parts[at]);
}

/** The parts of a name in the places where its pattern has a `*`. */
export function valuesIn(pattern: string, name: string): readonly string[] {
  const parts = name.split('.');
  return pattern.split('.').flatMap((part, index) => (part === '*' ? (parts[index] ?? []) : []));
}

function isUsual(name: unknown): name is string {
  return typeof name === 'string' && name.length <= LONGEST && USUAL.test(name);
}

function partsOf(name: unknown): readonly string[] {
  if (typeof name !== 'string')
    throw new LockKeyError(`The name of a signal is ${show(name)}; expected a string such as 'order.12'.`);
  const parts = name.split('.');
  const wrong = faultOf(name, parts);
  if (wrong === undefined) return parts;
  throw new LockKeyError(`${quote(name)} is not a valid signal name: ${wrong}.`, { key: name });
}

function faultOf(name: string, parts: readonly string[]): string | undefined {
  if (name.length > LONGEST) return `it is longer than ${LONGEST} characters`;
  if (UNUSUAL.test(name)) return 'it contains control characters or an unpaired surrogate';
  if (parts.includes(''))
    return 'it has an empty segment (was a value missing?); use non-empty segments separated by dots, as in "order.12"';
  if (parts.length > MOST_PARTS)
    return `it has ${parts.length} segments, over the limit of ${MOST_PARTS}; move the rest into the data`;
  const half = parts.find((part) => part.length > 1 && part.includes('*'));
  return half === undefined
    ? undefined
    : `"*" must be a whole segment, as in "order.*", not part of ${quote(half)}`;
}
