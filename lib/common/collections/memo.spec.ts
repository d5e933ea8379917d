import { describe, expect, it } from '@jest/globals';
import { Memo } from './memo.js';

/** Returns for each lookup whether it was a cache hit. */
function cacheHits(texts: readonly string[]): boolean[] {
  let computed = 0;
  const memo = new Memo((text) => ({ text, nth: ++computed }));
  return texts.map((text) => {
    const before = computed;
    expect(memo.of(text).text).toBe(text);
    return computed === before;
  });
}

const others = (length: number): string[] => Array.from({ length }, (_, nth) => `other:${nth}`);

describe('Memo', () => {
  it('reuses the most recent result', () => {
    expect(cacheHits(['a', 'a', 'b', 'b'])).toEqual([false, true, false, true]);
  });

  it('caches a result only when its input recurs after other inputs', () => {
    expect(cacheHits(['a', 'b', 'a', 'b', 'a', 'b'])).toEqual([false, false, false, false, true, true]);
    expect(cacheHits(['a', 'a', 'b', 'a']).at(-1)).toBe(false);
  });

  it('does not return the previous result for an input that threw', () => {
    const memo = new Memo((text) => BigInt(text));
    memo.of('1');
    expect(() => memo.of('x')).toThrow(SyntaxError);
    expect(() => memo.of('x')).toThrow(SyntaxError);
  });

  it('tracks 256 inputs and clears them on overflow', () => {
    expect(cacheHits(['a', 'other:0', 'a', ...others(255), 'other:0', 'a']).at(-1)).toBe(true);
    expect(cacheHits(['a', 'other:0', 'a', ...others(256), 'a']).at(-1)).toBe(false);
  });

  it('does not cache long inputs', () => {
    const document = 'x'.repeat(501);
    expect(cacheHits([document, document, document])).toEqual([false, false, false]);
  });
});
