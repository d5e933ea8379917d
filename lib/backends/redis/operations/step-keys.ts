/** A text as the protocol has it. */
export function bulk(text: string): string {
  return `$${Buffer.byteLength(text)}\r\n${text}\r\n`;
}

/** The keys that a step is on, and how the protocol has them: written once, though one step after another is on them. */
export class StepKeys {
  private written: string | undefined;

  constructor(readonly names: readonly string[]) {}

  /** Their number, and they themselves. */
  get text(): string {
    return (this.written ??= [String(this.names.length), ...this.names].map(bulk).join(''));
  }
}
