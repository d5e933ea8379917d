import { runInThisContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import { escapeNonAscii } from '../../scripts/build/ascii-only.mjs';

it.each(['"a…µ"', '`${1}→\u{10ffff}`', '/^[😀]$/u.test("😀")', '1 /* → */', '"\\\\…"'])(
  'the build writes %s in ASCII, with the same value',
  (code) => {
    const escaped = escapeNonAscii(code);
    expect(escaped).toMatch(/^[ -~]+$/);
    expect(runInThisContext(escaped)).toBe(runInThisContext(code));
  },
);

it.each(['String.raw`a…`', '"\\…"'])('the build refuses to change the meaning of %s', (code) => {
  expect(() => escapeNonAscii(code)).toThrow('cannot escape');
});
