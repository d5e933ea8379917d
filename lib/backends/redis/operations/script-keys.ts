/** The RESP encoding of script keys and arguments. */

/** Encodes a bulk string. */
function bulk(text: string): string {
  return `$${Buffer.byteLength(text)}\r\n${text}\r\n`;
}

/** Encodes bulk strings. Nearly all are ASCII, with one byte per character, so one count of bytes checks them all. */
export function bulks(texts: readonly string[]): string {
  let encoded = '';
  for (const text of texts) encoded += `$${text.length}\r\n${text}\r\n`;
  return Buffer.byteLength(encoded) === encoded.length ? encoded : texts.map(bulk).join('');
}

/** The keys of a script, encoded once for all requests that use them. */
export class ScriptKeys {
  private encoded: string | undefined;

  constructor(readonly names: readonly string[]) {}

  /** The key count, followed by the keys. */
  get text(): string {
    return (this.encoded ??= bulks([String(this.names.length), ...this.names]));
  }
}
