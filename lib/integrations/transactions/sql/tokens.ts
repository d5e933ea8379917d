/** Splits SQL text into statements and tokens, by each database's default rules for comments and quoting. */
import type { Dialect } from './dialects.js';

interface Syntax {
  /** Matches white space or a line comment. */
  readonly blank: RegExp;
  /** Matches the opening of a string or quoted name. */
  readonly quote: RegExp;
  /** The openings after which a backslash escapes the next character. */
  readonly escapingQuotes: readonly string[];
  readonly nestsComments: boolean;
}

const POSTGRES: Syntax = {
  blank: /[ \t-\r]+|--[^\n\r]*/y,
  quote: /[eE]?'|"|\$(?:[a-zA-Z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/y,
  escapingQuotes: ["e'", "E'"],
  nestsComments: true,
};
const MYSQL: Syntax = {
  blank: /[ \t-\r]+|(?:#|--(?![!-\uffff]))[^\n]*/y,
  quote: /['"`]/y,
  escapingQuotes: ["'", '"'],
  nestsComments: false,
};
const OTHER: Syntax = { blank: /\s+|--[^\n]*/y, quote: /['"`[]/y, escapingQuotes: [], nestsComments: false };

const WORD = /[\w$\u0080-\uffff]+/y;
/** MySQL and MariaDB run the content of such a comment, depending on their version. */
const EXECUTABLE_COMMENT = /\/\*M?!\d*/y;
/** The token for the opening of an executable comment, whose content follows. */
export const CONDITIONAL = '/*!';

/**
 * Returns the tokens of each statement, without comments, or undefined if a quote or comment does not end. A quoted
 * token keeps its quotes. In any other, ASCII letters are in lower case.
 */
export function tokenize(sql: string, dialect: Dialect): string[][] | undefined {
  const syntax = dialect === 'postgres' ? POSTGRES : dialect === 'mysql' ? MYSQL : OTHER;
  let tokens: string[] = [];
  const statements = [tokens];
  for (let index = 0; index < sql.length;) {
    const { end, token } = readToken(sql, index, syntax);
    if (end === undefined) return undefined;
    if (token === ';') statements.push((tokens = []));
    else if (token !== undefined) tokens.push(token);
    index = end;
  }
  return statements.filter(({ length }) => length > 0);
}

function readToken(sql: string, start: number, syntax: Syntax): { end: number | undefined; token?: string } {
  const blank = matchAt(syntax.blank, sql, start);
  if (blank) return { end: start + blank.length };
  if (sql.startsWith('/*', start)) {
    const opening = syntax === MYSQL && matchAt(EXECUTABLE_COMMENT, sql, start);
    if (opening) return { end: start + opening.length, token: CONDITIONAL };
    return { end: endOfComment(sql, start + 2, syntax) };
  }
  const quote = matchAt(syntax.quote, sql, start);
  if (quote) {
    const end = endOfQuote(sql, start + quote.length, quote, syntax);
    return { end, token: sql.slice(start, end) };
  }
  const word = matchAt(WORD, sql, start) ?? sql.charAt(start);
  return { end: start + word.length, token: word.replaceAll(/[A-Z]+/g, (letters) => letters.toLowerCase()) };
}

function matchAt(pattern: RegExp, sql: string, index: number): string | undefined {
  pattern.lastIndex = index;
  return pattern.exec(sql)?.[0];
}

function endOfComment(sql: string, start: number, { nestsComments }: Syntax): number | undefined {
  const delimiters = nestsComments ? /\/\*|\*\//g : /\*\//g;
  delimiters.lastIndex = start;
  for (let depth = 1; depth > 0;) {
    const delimiter = delimiters.exec(sql)?.[0];
    if (!delimiter) return undefined;
    depth += delimiter === '/*' ? 1 : -1;
  }
  return delimiters.lastIndex;
}

function endOfQuote(sql: string, start: number, opening: string, syntax: Syntax): number | undefined {
  if (opening.startsWith('$')) {
    const index = sql.indexOf(opening, start);
    return index < 0 ? undefined : index + opening.length;
  }
  const closing = opening === '[' ? ']' : opening.slice(-1);
  const hasEscapes = syntax.escapingQuotes.includes(opening);
  for (let index = start; index < sql.length; index++) {
    if (hasEscapes && sql[index] === '\\') index++;
    // A doubled quote stands for itself.
    else if (sql[index] === closing && sql[++index] !== closing) return index;
  }
  return undefined;
}
