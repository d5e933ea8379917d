/** The RESP encoding of script keys and arguments. */

/** Encodes a bulk string. */
export function bulk(text: string): string {
  return `$${Buffer.byteLength(text)}\r\n${text}\r\n`;
}

/** The keys of a script, encoded once for all requests that use them. */
export class ScriptKeys {
  private encoded: string | undefined;

  constructor(readonly names: readonly string[]) {}

  /** The key count, followed by the keys. */
  get text(): string {
    return (this.encoded ??= [String(this.names.length), ...this.names].map(bulk).join(''));
  }
}
