import { describe, expect, it } from '@jest/globals';
import { bulks, ScriptKeys } from './script-keys.js';

describe.each([
  ['ASCII', 'seat', 4],
  ['no characters', '', 0],
  ['Latin-1', 'für', 4],
  ['Chinese', '座位', 6],
  ['a surrogate pair', '🔒', 4],
  ['a lone surrogate', '\ud83d', 3],
])('a string with %s', (_, text, bytes) => {
  const encoded = `$1\r\na\r\n$${bytes}\r\n${text}\r\n$1\r\nz\r\n`;

  it('has its length in bytes as an argument', () => {
    expect(bulks(['a', text, 'z'])).toBe(encoded);
  });

  it('has its length in bytes as a key', () => {
    expect(new ScriptKeys(['a', text, 'z']).text).toBe(`$1\r\n3\r\n${encoded}`);
  });
});
