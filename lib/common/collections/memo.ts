/** A small bounded cache for values computed from lock keys and durations. */

/** A full cache is cleared, which is cheaper than tracking recency. */
const MAX_ENTRIES = 256;
/** Longer inputs are not cached, because callers may use whole documents as keys. */
const MAX_INPUT_LENGTH = 500;

/**
 * Memoizes a function of a string. A result is stored only on the second lookup: most keys recur only for their
 * release, which the most recent result serves.
 */
export class Memo<T> {
  private readonly known = new Map<string, T | undefined>();
  private latestText: string | undefined;
  private latestValue: T | undefined;

  constructor(private readonly compute: (text: string) => T) {}

  of(text: string): T {
    if (text === this.latestText) return this.latestValue as T;
    if (text.length > MAX_INPUT_LENGTH) return this.compute(text);
    this.latestValue = this.lookUp(text);
    this.latestText = text;
    return this.latestValue;
  }

  private lookUp(text: string): T {
    const known = this.known.get(text);
    if (known !== undefined) return known;
    const value = this.compute(text);
    const wasSeen = this.known.has(text);
    if (!wasSeen && this.known.size === MAX_ENTRIES) this.known.clear();
    this.known.set(text, wasSeen ? value : undefined);
    return value;
  }
}
