import { expect, test } from '@jest/globals';
import { SlotFences } from './slot-fences.js';
import { slotOf } from './slots.js';

test.each([
  ['123456789', 12_739],
  ['foo', 12_182],
  ['{foo}:held', 12_182],
  ['a{foo}b{bar}', 12_182],
  ['foo{}{bar}', 8_363],
  ['foo{{bar}}zap', 4_015],
])('hashes %s as specified', (name, slot) => {
  expect(slotOf(name)).toBe(slot);
});

test.each(['', 'app:', '{app}:'])(
  'keeps the fencing token in the lock\'s slot with client prefix "%s"',
  (clientPrefix) => {
    const fences = new SlotFences(clientPrefix);
    const names = new Set<string>();
    for (let i = 0; i < 20_000; i++) {
      const key = `shop:order:${i}`;
      const name = fences.nameFor(key);
      names.add(name);
      expect(slotOf(clientPrefix + name)).toBe(slotOf(`${clientPrefix}{${key}}`));
      if (i % 1000 === 0) expect(fences.nameFor(key)).toBe(name);
    }
    // one for each slot that is in use
    const slots = new Set([...names].map((name) => slotOf(clientPrefix + name)));
    expect(names.size).toBe(slots.size);
  },
);

test('uses separate fencing token keys per prefix', () => {
  const fences = new SlotFences('');
  expect(fences.nameFor('shop:a')).toMatch(/^\{shop#\d+\}:fence$/);
  expect(fences.nameFor('bank:a')).toMatch(/^\{bank#\d+\}:fence$/);
});
