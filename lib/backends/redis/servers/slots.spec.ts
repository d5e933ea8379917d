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
    const keys = Array.from({ length: 20_000 }, (_, n) => `shop:order:${n}`);
    const misplaced = keys.filter(
      (key) => slotOf(clientPrefix + fences.nameFor(key)) !== slotOf(`${clientPrefix}{${key}}`),
    );
    expect(misplaced).toEqual([]);
    const names = new Set([...keys, ...keys].map((key) => fences.nameFor(key)));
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
