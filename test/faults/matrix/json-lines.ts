import type { Readable, Writable } from 'node:stream';

/** Reads complete JSON lines. Unlike `readline`, drops the partial last line of a killed writer. */
export function readLines<T>(stream: Readable, take: (line: T) => void): void {
  let begun = '';
  stream.setEncoding('utf8').on('data', (text: string) => {
    const lines = (begun + text).split('\n');
    begun = lines.pop() ?? '';
    for (const line of lines) take(JSON.parse(line) as T);
  });
  // A killed writer may reset the connection.
  stream.on('error', () => undefined);
}

/** Writes one JSON line. The caller converts bigints to strings. */
export function writeLine(stream: Writable, line: object): void {
  stream.write(`${JSON.stringify(line)}\n`);
}
