import { expect, it } from '@jest/globals';
import { EntryNames, entryOf, queueOf, valueOf } from './entry.js';

const names = new EntryNames('interlock');
const place = { createRevision: '7', modRevision: '9', lease: '12' };

it.each(['app:a', 'app:a/b', 'app://', 'app:.', 'app:a-b'])(
  'recovers the key %s from its entry names',
  (key) => {
    const name = names.of(key, 'web%2F1~x');
    expect(names.keyOf(name)).toBe(key);
    expect(entryOf({ ...place, key: name, value: '' }).owner).toBe('web/1~x');
    const { key: from, rangeEnd } = names.rangeOf(key);
    expect(name > from && name < rangeEnd).toBe(true);
  },
);

it('keeps the ranges of two keys disjoint when one is a prefix of the other', () => {
  const waitQueue = names.rangeOf('app:a');
  for (const key of ['app:a/b', 'app:a-b', 'app:a0', 'app:a~']) {
    const name = names.of(key, 'x');
    expect(name > waitQueue.key && name < waitQueue.rangeEnd).toBe(false);
  }
});

it('round-trips a claim', () => {
  const value = valueOf({ owner: 'web/1~x', mode: 'permits', take: 2, of: 5 }, 3_000, 'lasting');
  const entry = entryOf({ ...place, key: names.of('app:a', 'x'), value });
  expect(entry).toMatchObject({
    owner: 'web/1~x',
    mode: 'permits',
    take: 2,
    of: 5,
    ttlMs: 3_000,
    timed: 'lasting',
    created: 7n,
  });
});

it.each(['', 'null', '7', '{"mode":"huge","ttlMs":1}', '{"mode":"exclusive"}', '{'])(
  'treats the foreign value %j as exclusive for the duration of its lease',
  (value) => {
    const entry = entryOf({ ...place, key: 'interlock/app:a/1f', value });
    expect(entry).toMatchObject({ mode: 'exclusive', take: 1, of: 1, timed: 'lasting', owner: '1f' });
  },
);

it('orders a queue by creation and omits keys without a lease', () => {
  const kvs = ['9', '10', '8'].map((createRevision, index) => ({
    ...place,
    key: `interlock/app:a/${index}`,
    value: '',
    createRevision,
    lease: createRevision === '8' ? '0' : '1',
  }));
  expect(queueOf(kvs).map(({ owner }) => owner)).toEqual(['0', '1']);
});
