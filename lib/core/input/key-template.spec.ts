import { describe, expect, it } from '@jest/globals';
import { LockConfigurationError, LockKeyError } from '../../common/errors/errors.js';
import { KeyTemplate } from './key-template.js';
import { HOSTILE_KEYS } from '../../../test/support/backends/hostile-keys.js';

/** Fills a template with named values. */
const fill = (text: string, values: Record<string, unknown>): string =>
  new KeyTemplate(text, 'Seats.sell').fill(({ head }) => values[head]);

const configurationError = (make: () => unknown): string => {
  try {
    make();
  } catch (error) {
    expect(error).toBeInstanceOf(LockConfigurationError);
    return (error as Error).message;
  }
  throw new Error('It was not refused.');
};

const keyError = (text: string, values: Record<string, unknown>): string => {
  try {
    return `no error, but the key ${fill(text, values)}`;
  } catch (error) {
    expect(error).toBeInstanceOf(LockKeyError);
    expect((error as LockKeyError).key).toBe(text);
    return (error as Error).message;
  }
};

describe('a key template', () => {
  it.each([
    ['seats', {}, 'seats'],
    ['seat:<id>', { id: 'a7' }, 'seat:a7'],
    ['seat:<id>:sold', { id: 7 }, 'seat:7:sold'],
    ['<id>', { id: 'x' }, 'x'],
    ['seat:<0>:<1>', { 0: 'a', 1: 'b' }, 'seat:a:b'],
    ['order:<order.id>', { order: { id: 7n } }, 'order:7'],
    ['order:<order.items.0.sku>', { order: { items: [{ sku: 's' }] } }, 'order:s'],
    ['<a>:<a>', { a: 1 }, '1:1'],
    ['<flag>', { flag: false }, 'false'],
    ['<n>', { n: 0 }, '0'],
    ['<n>', { n: -0 }, '0'],
    ['<n>', { n: 1e21 }, '1e+21'],
    ['<id>', { id: { toHexString: () => '65f0c0ffee' } }, '65f0c0ffee'],
    ['<x-tenant>', { 'x-tenant': 't' }, 't'],
    ['<$a>:<_b>:<é>', { $a: 1, _b: 2, é: 3 }, '1:2:3'],
  ])('%s is filled from %j', (text, values, key) => {
    expect(fill(text, values)).toBe(key);
  });

  it.each([
    ['undefined', undefined, 'undefined'],
    ['null', null, 'null'],
    ['NaN', NaN, 'NaN'],
    ['Infinity', Infinity, 'Infinity'],
    ['an empty string', '', 'an empty string'],
    ['an object', {}, 'an object'],
    ['a list', ['a'], 'an array'],
    ['a function', (): string => 'a', 'function'],
    ['a symbol', Symbol('a'), 'Symbol(a)'],
    ['a text object', new String('a'), 'an object'],
    ['one that would make a text of itself', { toString: () => 'a' }, 'an object'],
    ['an object without a class', Object.create(null) as object, 'an object'],
    ['a Date', new Date(0), 'an object (a Date; select one of its properties with a path or a key function)'],
    [
      'a URL',
      new URL('a:b'),
      'an object (a URL; select one of its properties with a path or a key function)',
    ],
  ])('rejects %s', (_what, value, shown) => {
    const message = keyError('order:<id>', { id: value });
    expect(message).toContain(`Seats.sell has no key for "order:<id>": <id> is ${shown}`);
    expect(message).toMatch(
      /A <id> must be a non-empty string, a finite number, a bigint or a boolean\. Nothing has run\.$/,
    );
    expect(keyError('order:<order.id>', { order: { id: value } })).toContain(`<order.id> is ${shown}`);
  });

  it('rejects a missing path and reports where it ended', () => {
    expect(keyError('<a.b.c>', { a: {} })).toContain('a.b is undefined, which has no "c"');
    expect(keyError('<a.b.c>', { a: { b: null } })).toContain('a.b is null, which has no "c"');
    expect(keyError('<a.b>', {})).toContain('a is undefined, which has no "b"');
    expect(keyError('<a.length>', { a: 'text' })).toContain('a is "text", which has no "length"');
    expect(keyError('<a.toString>', { a: {} })).toContain('<a.toString> is function toString');
  });

  it('truncates long values in errors', () => {
    expect(keyError('<a.b>', { a: 'x'.repeat(1_000_000) }).length).toBeLessThan(400);
  });

  it.each([
    ['', "Seats.sell has an empty key; name the resource to lock, such as 'order:<id>'."],
    [
      'seat:<id',
      `The key "seat:<id" of Seats.sell has an unmatched "<" or ">"; they enclose placeholders, as in 'order:<id>'.`,
    ],
    [
      'seat:id>',
      `The key "seat:id>" of Seats.sell has an unmatched "<" or ">"; they enclose placeholders, as in 'order:<id>'.`,
    ],
    [
      'seat:${id}',
      `The key "seat:\${id}" of Seats.sell has a "\${", so it would be one key for all values; a placeholder is written <name>, as in 'order:<id>'.`,
    ],
    [
      'seat:<>',
      '<> in the key "seat:<>" of Seats.sell is not a valid placeholder; write <name>, <name.path>, <0> or <0.path>.',
    ],
    [
      '<a b>',
      '<a b> in the key "<a b>" of Seats.sell is not a valid placeholder; write <name>, <name.path>, <0> or <0.path>.',
    ],
    [
      '<a.>',
      '<a.> in the key "<a.>" of Seats.sell is not a valid placeholder; write <name>, <name.path>, <0> or <0.path>.',
    ],
    [
      '<01>',
      '<01> in the key "<01>" of Seats.sell is not a valid placeholder; write <name>, <name.path>, <0> or <0.path>.',
    ],
    [
      '<a.__proto__>',
      '<a.__proto__> in the key "<a.__proto__>" of Seats.sell goes through __proto__, which belongs to the class and not to the value; name a property of the value.',
    ],
    [
      '<constructor>',
      '<constructor> in the key "<constructor>" of Seats.sell goes through constructor, which belongs to the class and not to the value; name a property of the value.',
    ],
    [
      '<a.prototype.x>',
      '<a.prototype.x> in the key "<a.prototype.x>" of Seats.sell goes through prototype, which belongs to the class and not to the value; name a property of the value.',
    ],
    [
      '<a><b>',
      `The key "<a><b>" of Seats.sell has nothing between two placeholders, so different values could produce the same key; separate them with punctuation, as in '<a>:<b>'.`,
    ],
    [
      '<a>and<b>',
      `The key "<a>and<b>" of Seats.sell has only "and" between two placeholders, so different values could produce the same key; separate them with punctuation, as in '<a>:<b>'.`,
    ],
    [
      '<a>%<b>',
      `The key "<a>%<b>" of Seats.sell has only "%" between two placeholders, so different values could produce the same key; separate them with punctuation, as in '<a>:<b>'.`,
    ],
  ])('rejects the template %j with a descriptive error', (text, message) => {
    expect(configurationError(() => new KeyTemplate(text, 'Seats.sell'))).toBe(message);
  });

  it('never maps different values to one key, for any content and separator', () => {
    const pieces = [
      'a',
      'b',
      ':',
      '/',
      '%',
      '%3A',
      '%25',
      '-',
      'x',
      '_',
      '__',
      '🪑',
      '\ud83e',
      '\0',
      '…',
      '<',
      ' ',
    ];
    const values = [...new Set([...pieces, ...pieces.flatMap((one) => pieces.map((two) => one + two))])];
    for (const text of [
      '<0>:<1>',
      '<0>-<1>',
      '<0>/x/<1>',
      '<0>__<1>',
      '<0>…<1>',
      '<0>🪑<1>',
      '<0>a-a<1>',
      '<0> <1>',
      '<0>::<1>',
      '<0>%:<1>',
      '<0>:<1>:a',
      'a:<0>:<1>/%3A',
    ]) {
      const template = new KeyTemplate(text, 'Seats.sell');
      const keys = new Map<string, string>();
      for (const one of values) {
        for (const two of values) {
          const key = template.fill(({ head }) => (head === '0' ? one : two));
          const pair = JSON.stringify([one, two]);
          if (keys.has(key)) expect([text, key, keys.get(key)]).toEqual([text, key, pair]);
          keys.set(key, pair);
        }
      }
      expect(keys.size).toBe(values.length ** 2);
    }
  });

  it('leaves the last value unescaped, like string concatenation', () => {
    const values = [...HOSTILE_KEYS, 's3://bucket/a%20b', '2026-06-01T12:00:00Z', 'urn:isbn:1', 'YQ/+=='];
    for (const value of values) {
      expect(fill('file:<path>', { path: value }) === `file:${value}`).toBe(true);
      expect(fill('<shop>:file:<path>.lock', { shop: 7, path: value }) === `7:file:${value}.lock`).toBe(true);
    }
  });

  it('escapes separators in all values but the last', () => {
    expect(fill('<a>:<b>', { a: 'a:b', b: 'c' })).toBe('a%3Ab:c');
    expect(fill('<a>:<b>', { a: 'a', b: 'b:c' })).toBe('a:b:c');
    expect(fill('<a>-<b>', { a: 'x-y', b: '50%' })).toBe('x%2Dy-50%');
    expect(fill('<a>-<b>', { a: '50%', b: 'x-y' })).toBe('50%25-x-y');
    expect(fill('<a>:<b>', { a: '../x-y é <b> 🪑', b: 1 })).toBe('..%2Fx-y é <b> 🪑:1');
    expect(fill('<a>…<b>', { a: '…', b: 1 })).toBe('%u2026…1');
    expect(fill('<a>', { a: '__proto__' })).toBe('__proto__');
  });

  it("reads a value once and propagates a getter's error", () => {
    let reads = 0;
    const order = {
      get id(): number {
        return ++reads;
      },
      get broken(): never {
        throw new RangeError('mine');
      },
    };
    expect(fill('<order.id>', { order })).toBe('1');
    expect(() => fill('<order.broken>', { order })).toThrow(new RangeError('mine'));
  });
});
