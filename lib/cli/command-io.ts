/** Terminal output, confirmation prompts and table formatting. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { abridge, collapseWhitespace } from '../common/errors/abridge.js';
import { oneLine, printable } from '../common/errors/errors.js';
import type { Mask } from './password-mask.js';

/** Longer cells do not affect the width of their column. The key of a tick has 26 characters besides its job's name. */
const MAX_COLUMN_WIDTH = 100;
const MAX_ERROR_WIDTH = 500;

/** One line, or several. A line break within a line is escaped, as are control characters. */
export type Lines = string | readonly string[];

/** A command's input and output. */
export interface CommandIo {
  readonly json: boolean;
  /** Writes to stdout: the value with `--json`, otherwise the text. */
  print(value: unknown, text: () => Lines): void;
  /** Writes to stderr, also with `--json`. */
  note(text: Lines): void;
  /** Asks a yes/no question. End of input means no. */
  confirm(question: string): Promise<boolean>;
}

/** The standard streams and environment of the process. */
export interface Terminal {
  readonly input: NodeJS.ReadableStream;
  readonly output: NodeJS.WritableStream;
  readonly notes: NodeJS.WritableStream;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

export function createCommandIo(
  json: boolean,
  { input, output, notes }: Terminal,
  mask: Mask = (text) => text,
): CommandIo {
  const shown = (lines: Lines): string => escaped([lines].flat().map(mask));
  return {
    json,
    print: (value, text) => void output.write(json ? `${printable(toJson(value, mask))}\n` : shown(text())),
    note: (text) => void notes.write(shown(text)),
    confirm: (question) => confirm(mask(question), input, notes),
  };
}

async function confirm(
  question: string,
  input: NodeJS.ReadableStream,
  output: NodeJS.WritableStream,
): Promise<boolean> {
  // In raw mode, Ctrl+C would only end the input, and the calling script would continue.
  const lines = createInterface({ input, output, terminal: false });
  const ended = once(lines, 'close').then(() => undefined);
  const answered = new Promise<string>((resolve) => {
    lines.question(`${question} [y/N] `, resolve);
  });
  try {
    const answer = await Promise.race([answered, ended]);
    if (answer === undefined) output.write('\nThe input ended without an answer. In a script, pass --yes.\n');
    return /^y(es)?$/i.test(answer?.trim() ?? '');
  } finally {
    lines.close();
  }
}

/** Serializes fencing tokens as strings, because they can exceed the safe integer range. */
function toJson(value: unknown, mask: Mask): string {
  return JSON.stringify(value, (_, part: unknown) => {
    if (typeof part === 'string') return mask(part);
    return typeof part === 'bigint' ? part.toString() : part;
  });
}

export function escaped(lines: Lines): string {
  return `${[lines].flat().map(oneLine).join('\n')}\n`;
}

/** Formats a table with right-aligned numeric columns. An overlong cell widens only its own row. */
export function table(head: readonly string[], given: readonly (readonly string[])[]): string[] {
  // escaped first, for the widths
  const rows = given.map((row) => row.map(oneLine));
  const widths = head.map((title, at) => {
    const lengths = rows.map((row) => row[at]?.length ?? 0).filter((length) => length <= MAX_COLUMN_WIDTH);
    return Math.max(title.length, ...lengths);
  });
  const isNumeric = head.map((_, at) => rows.every((row) => /^[\d.]*( m?s)?$/.test(row[at] ?? '')));
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, at) => (isNumeric[at] ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0)))
      .join('  ')
      .trimEnd();
  return [head, ...rows].map(line);
}

/** Formats an error message for the last column of a table. */
export function errorCell(message = ''): string {
  return abridge(collapseWhitespace(message), MAX_ERROR_WIDTH);
}

/** Formats a duration. */
export function msText(ms: number): string {
  if (ms >= 10_000) return `${Math.round(ms / 1000)} s`;
  return ms >= 100 ? `${Math.round(ms)} ms` : `${ms.toFixed(1)} ms`;
}
