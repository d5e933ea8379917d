import type { Readable, Writable } from 'node:stream';

/** Whole lines only: what a killed writer leaves of its last one is none, though `readline` would pass it on. */
export function readLines<T>(stream: Readable, take: (line: T) => void): void {
  let begun = '';
  stream.setEncoding('utf8').on('data', (text: string) => {
    const lines = (begun + text).split('\n');
    begun = lines.pop() ?? '';
    for (const line of lines) take(JSON.parse(line) as T);
  });
  // that is how a killed writer's connection may end
  stream.on('error', () => undefined);
}

/** One JSON value a line. bigint is for the caller to write as text. */
export function writeLine(stream: Writable, line: object): void {
  stream.write(`${JSON.stringify(line)}\n`);
}
