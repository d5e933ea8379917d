import { describe, expect, it } from '@jest/globals';
import { canonicalKey } from '../../common/input/key.js';
import { lockSearch } from './lock-search.js';

const URL_KEY = `page:https://shop.example/${'catalogue/'.repeat(30)}?page=7`;
const KEYS = [
  'user:auth0|12345',
  'user:auth0+12345',
  'city:Zürich',
  'city:Bern',
  'glob:a*b',
  ' padded ',
  URL_KEY,
];
const storedOf = (key: string): string => canonicalKey('', key).slice(1);

describe.each([
  ['have been reported', new Map(KEYS.map((key) => [storedOf(key), key]))],
  ['are unknown', new Map<string, string>()],
])('a lock search while the readable keys %s', (_, names) => {
  const found = (search: string): string[] => {
    const { prefix, matches } = lockSearch(search, names);
    return KEYS.filter((key) => storedOf(key).startsWith(prefix) && matches(storedOf(key)));
  };

  it.each(KEYS)('finds only %j by that key, as written or as stored', (key) => {
    expect([found(key), found(storedOf(key))]).toEqual([[key], [key]]);
  });

  it.each([
    ['Zürich', ['city:Zürich']],
    ['city:Zü*', ['city:Zürich']],
    ['*ürich', ['city:Zürich']],
    [' city:Zürich\n', ['city:Zürich']],
    ['city:*', ['city:Zürich', 'city:Bern']],
    ['12345', ['user:auth0|12345', 'user:auth0+12345']],
    [storedOf('city:Zürich').slice(-8), []],
  ])('finds by %j the keys %j', (search, keys) => {
    expect(found(search)).toEqual(keys);
  });

  it('uses a reported key for the end of a long key, and to tell unusual characters apart', () => {
    const isKnown = names.size > 0;
    expect(found('?page=7')).toEqual(isKnown ? [URL_KEY] : []);
    expect(found('auth0|')).toEqual(KEYS.slice(0, isKnown ? 1 : 2));
  });
});
