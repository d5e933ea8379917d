import { describe, expect, it } from '@jest/globals';
import { Memo } from './memo.js';

/** Says of each text that is asked for whether it was remembered. */
function remembers(texts: readonly string[]): boolean[] {
  let made = 0;
  const memo = new Memo((text) => ({ text, nth: ++made }));
  return texts.map((text) => {
    const before = made;
    expect(memo.of(text).text).toBe(text);
    return made === before;
  });
}

const others = (length: number): string[] => Array.from({ length }, (_, nth) => `other:${nth}`);

describe('a memo', () => {
  it('keeps what it worked out for a text only when that has come a second time', () => {
    expect(remembers(['a', 'a', 'b', 'a', 'b', 'b'])).toEqual([false, false, false, true, false, true]);
  });

  it('knows 256 texts, and forgets them for one more', () => {
    expect(remembers(['a', 'a', ...others(255), 'other:0', 'a']).at(-1)).toBe(true);
    expect(remembers(['a', 'a', ...others(256), 'a']).at(-1)).toBe(false);
  });

  it('keeps nothing of a whole document', () => {
    const document = 'x'.repeat(501);
    expect(remembers([document, document, document])).toEqual([false, false, false]);
  });
});
