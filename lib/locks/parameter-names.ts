/** Parses parameter names and literal defaults from a function's source text. */

/** A function's parameters, in order. A destructured parameter, such as `{ id }`, has the name `undefined`. */
export interface Parameters {
  readonly names: readonly (string | undefined)[];
  /** The destructured properties of each parameter: `id` for `{ id }`, none for a named one. */
  readonly properties: readonly (readonly string[])[];
  /** The position of `...rest`, which takes all arguments from there on. */
  readonly rest: number | undefined;
  /** Each default value as a string; undefined if there is none, null if it is not a literal. */
  readonly defaults: readonly (string | null | undefined)[];
  /** Whether it reads additional arguments, through `...rest` or `arguments`. */
  readonly isVariadic: boolean;
}

const IDENTIFIER = /^[\p{ID_Start}$_][\p{ID_Continue}$\u200c\u200d]*/u;
/** Matches the default value of a named parameter, skipping Istanbul's coverage counter. */
const DEFAULT = /^\s*[^\s={[]+\s*=\s*(?:\(cov_\w+\(\)[^,]*,)?\s*(.*?)\s*$/s;
const LITERAL = /^(?:(["'`])([^"'`\\$]*)\1|(true|false|-?\d+(?:\.\d+)?))\)?$/;
const LONE_ARROW = /^(?:async\s+)?([\p{ID_Start}$_][\p{ID_Continue}$\u200c\u200d]*)\s*=>/u;
const OPENING = '([{';
const CLOSING = ')]}';

/** Expects the original function, not a wrapper. Returns null if the source is unavailable, as for native functions. */
export function parametersOf(fn: (...args: never[]) => unknown): Parameters | null {
  const source = withoutComments(Function.prototype.toString.call(fn)).trim();
  if (/\{\s*\[native code\]\s*\}$/.test(source)) return null;
  const lone = LONE_ARROW.exec(source);
  if (lone) return { names: [lone[1]], properties: [[]], defaults: [], rest: undefined, isVariadic: false };
  const pieces = firstParentheses(source);
  return pieces && parseParameters(pieces, /\barguments\b/.test(source));
}

/** The positions of the parameters that destructure a property of that name. */
export function positionsOfProperty({ properties }: Parameters, name: string): number[] {
  return properties.flatMap((names, index) => (names.includes(name) ? [index] : []));
}

function parseParameters(pieces: readonly string[], readsArguments: boolean): Parameters {
  let rest: number | undefined;
  const names = pieces.map((piece, index) => {
    const text = piece.trim();
    if (text.startsWith('...')) rest = index;
    return IDENTIFIER.exec(text.replace(/^\.\.\.\s*/, ''))?.[0];
  });
  const properties = pieces.map((piece) => propertiesOf(piece.trim()));
  const defaults = pieces.map(defaultOf);
  return { names, properties, defaults, rest, isVariadic: readsArguments || rest !== undefined };
}

function defaultOf(parameter: string): string | null | undefined {
  const source = DEFAULT.exec(parameter)?.[1];
  if (source === undefined) return undefined;
  const [, , text, word = null] = LITERAL.exec(source) ?? [];
  return text ?? (word && String(JSON.parse(word)));
}

function propertiesOf(parameter: string): string[] {
  const pieces = parameter.startsWith('{') ? splitAtCommas(parameter, 1) : null;
  return (pieces ?? []).flatMap((piece) => IDENTIFIER.exec(piece.trim())?.[0] ?? []);
}

/** Splits the content of the first parentheses that are not part of a computed method name. */
function firstParentheses(source: string): string[] | null {
  const open = positionOf(source, '(');
  return open < 0 ? null : splitAtCommas(source, open + 1);
}

/** Splits at top-level commas, up to the closing bracket. */
function splitAtCommas(source: string, from: number): string[] | null {
  const pieces: string[] = [];
  let start = from;
  for (let depth = 0, at = from; at < source.length;) {
    const char = source.charAt(at);
    const isEnd = depth === 0 && CLOSING.includes(char);
    if (isEnd || (depth === 0 && char === ',')) {
      pieces.push(source.slice(start, at));
      start = at + 1;
      // drops the empty piece of a trailing comma or an empty list
      if (isEnd) return pieces.filter((piece, index) => index < pieces.length - 1 || piece.trim() !== '');
    }
    if (OPENING.includes(char)) depth++;
    if (CLOSING.includes(char)) depth--;
    at = afterToken(source, at);
  }
  return null;
}

function positionOf(source: string, wanted: string): number {
  for (let depth = 0, at = 0; at < source.length; at = afterToken(source, at)) {
    const char = source.charAt(at);
    if (depth === 0 && char === wanted) return at;
    if (OPENING.includes(char)) depth++;
    if (CLOSING.includes(char)) depth--;
  }
  return -1;
}

/** Replaces each comment with a space, leaving strings and regular expressions intact. */
function withoutComments(source: string): string {
  let bare = '';
  for (let at = 0; at < source.length;) {
    const end = source.startsWith('//', at)
      ? endOf(source, '\n', at)
      : source.startsWith('/*', at)
        ? endOf(source, '*/', at + 2)
        : -1;
    const next = end >= 0 ? end : afterToken(source, at);
    bare += end >= 0 ? ' ' : source.slice(at, next);
    at = next;
  }
  return bare;
}

function endOf(source: string, mark: string, from: number): number {
  const at = source.indexOf(mark, from);
  return at < 0 ? source.length : at + mark.length;
}

/** Returns the offset after one character, or after a whole string, template or regular expression. */
function afterToken(source: string, at: number): number {
  const char = source.charAt(at);
  if (char === '"' || char === "'") return afterQuoted(source, at, char);
  if (char === '`') return afterTemplate(source, at);
  if (char === '/' && beginsRegExp(source, at)) return afterRegExp(source, at);
  return at + 1;
}

function afterQuoted(source: string, at: number, quote: string): number {
  for (let next = at + 1; next < source.length; next++) {
    if (source.charAt(next) === '\\') next++;
    else if (source.charAt(next) === quote) return next + 1;
  }
  return source.length;
}

function afterTemplate(source: string, at: number): number {
  for (let next = at + 1; next < source.length; next++) {
    if (source.charAt(next) === '\\') next++;
    else if (source.charAt(next) === '`') return next + 1;
    else if (source.startsWith('${', next)) next = closingBrace(source, next + 2);
  }
  return source.length;
}

function closingBrace(source: string, from: number): number {
  for (let depth = 0, at = from; at < source.length; at = afterToken(source, at)) {
    const char = source.charAt(at);
    if (char === '}' && depth === 0) return at;
    if (char === '{') depth++;
    if (char === '}') depth--;
  }
  return source.length;
}

/** A slash begins a regular expression where a value is expected, and divides where one has just ended. */
function beginsRegExp(source: string, at: number): boolean {
  if (source.charAt(at + 1) === '/' || source.charAt(at + 1) === '*') return false;
  return /(?:^|[=(,:[{;!&|?+\-*%~^<>]|\b(?:return|typeof|void|in|of))\s*$/.test(
    source.slice(Math.max(0, at - 40), at),
  );
}

function afterRegExp(source: string, at: number): number {
  let inClass = false;
  for (let next = at + 1; next < source.length; next++) {
    const char = source.charAt(next);
    if (char === '\\') next++;
    else if (char === '[') inClass = true;
    else if (char === ']') inClass = false;
    else if (char === '/' && !inClass) return next + 1;
  }
  return source.length;
}
