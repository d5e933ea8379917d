import { canonicalKey, listedKey, readablePart } from '../../common/input/key.js';
import { isClipped } from '../holders/report-formats.js';

const NAMESPACE = /^~(?:once|flight):/;

/** Selects listed keys by the beginning of the keys that callers write, although a long or unusual key is shortened. */
export class KeyPrefix {
  /** The beginning that all matches have on the server. */
  readonly stored: string;
  /** The beginning of a shortened key that may match. */
  private readonly shortened: string;
  /** The listed form of the key that equals the prefix. */
  private readonly exact: string;

  constructor(private readonly text: string) {
    const namespace = NAMESPACE.exec(text)?.[0] ?? '';
    const name = text.slice(namespace.length);
    this.shortened = namespace + readablePart(name);
    this.exact = name === '' ? text : namespace + listedKey('', canonicalKey('', name));
    let length = 0;
    while (length < this.shortened.length && this.shortened[length] === text[length]) length++;
    this.stored = text.slice(0, length);
  }

  /**
   * Returns undefined if only the full name of a shortened key could tell, and that is unknown.
   *
   * @param name the key as its holder wrote it, which a report may have clipped
   */
  matches(listed: string, name: string | undefined): boolean | undefined {
    const { text } = this;
    if (listed.startsWith(text) || listed === this.exact) return true;
    if (!listed.includes('~', 1) || !listed.startsWith(this.shortened)) return false;
    if (name === undefined) return undefined;
    if (name.startsWith(text)) return true;
    return isClipped(name) && text.startsWith(name.slice(0, -1)) ? undefined : false;
  }
}
