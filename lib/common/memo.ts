/** So many are remembered; then all are forgotten, which is cheaper than to know which of them came last. */
const MOST = 256;
/** What is longer is not kept: callers may use whole documents as keys. */
const LONGEST = 500;

/**
 * What was worked out for texts that come again and again. Of one that came once only that is noted: most keys never do
 * again, but for their release, which finds them as the latest.
 */
export class Memo<T> {
  private readonly known = new Map<string, T | undefined>();
  private latestText: string | undefined;
  private latestValue: T | undefined;

  constructor(private readonly make: (text: string) => T) {}

  of(text: string): T {
    if (text === this.latestText) return this.latestValue as T;
    if (text.length > LONGEST) return this.make(text);
    this.latestValue = this.lookUp(text);
    this.latestText = text;
    return this.latestValue;
  }

  private lookUp(text: string): T {
    const known = this.known.get(text);
    if (known !== undefined) return known;
    const value = this.make(text);
    const cameBefore = this.known.has(text);
    if (!cameBefore && this.known.size === MOST) this.known.clear();
    this.known.set(text, cameBefore ? value : undefined);
    return value;
  }
}
