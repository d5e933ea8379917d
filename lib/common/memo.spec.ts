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
  it('does not work out for a release what it has just worked out for the claim', () => {
    expect(remembers(['a', 'a', 'b', 'b'])).toEqual([false, true, false, true]);
  });

  it('keeps what it worked out for a text only when that has come again after others', () => {
    expect(remembers(['a', 'b', 'a', 'b', 'a', 'b'])).toEqual([false, false, false, false, true, true]);
    expect(remembers(['a', 'a', 'b', 'a']).at(-1)).toBe(false);
  });

  it('does not answer for a text that it has refused with what it has for another', () => {
    const memo = new Memo((text) => BigInt(text));
    memo.of('1');
    expect(() => memo.of('x')).toThrow(SyntaxError);
    expect(() => memo.of('x')).toThrow(SyntaxError);
  });

  it('knows 256 texts, and forgets them for one more', () => {
    expect(remembers(['a', 'other:0', 'a', ...others(255), 'other:0', 'a']).at(-1)).toBe(true);
    expect(remembers(['a', 'other:0', 'a', ...others(256), 'a']).at(-1)).toBe(false);
  });

  it('keeps nothing of a whole document', () => {
    const document = 'x'.repeat(501);
    expect(remembers([document, document, document])).toEqual([false, false, false]);
  });
});
