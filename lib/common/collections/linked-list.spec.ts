import { expect, test } from '@jest/globals';
import { LinkedList, type Link } from './linked-list.js';

class Item implements Link<Item> {
  before: Item | undefined;
  after: Item | undefined;
  constructor(readonly name: string) {}
}

function listOf(names: string): { list: LinkedList<Item>; items: Item[]; names: () => string } {
  const list = new LinkedList<Item>();
  const items = Array.from(names, (name) => new Item(name));
  for (const item of items) list.add(item);
  return {
    list,
    items,
    names: () =>
      list
        .toArray()
        .map(({ name }) => name)
        .join(''),
  };
}

test('keeps insertion order', () => {
  const { list, names } = listOf('abc');

  expect([names(), list.size, list.first?.name, list.last?.name]).toEqual(['abc', 3, 'a', 'c']);
});

test.each([
  [0, 'bcd'],
  [1, 'acd'],
  [3, 'abc'],
])('deletes the node at index %i', (index, left) => {
  const { list, items, names } = listOf('abcd');
  const item = items[index] as Item;

  expect(list.delete(item)).toBe(true);
  expect([names(), list.size, list.first?.name, list.last?.name]).toEqual([left, 3, left[0], left[2]]);
  expect([item.before, item.after]).toEqual([undefined, undefined]);
});

test('is empty after all nodes are deleted', () => {
  const { list, items } = listOf('ab');
  for (const item of items) list.delete(item);

  expect([list.size, list.first, list.last, list.toArray()]).toEqual([0, undefined, undefined, []]);
});

test('appends a deleted node that is added again', () => {
  const { list, items, names } = listOf('abc');
  list.delete(items[0] as Item);
  list.add(items[0] as Item);

  expect(names()).toBe('bca');
});

test.each(['', 'a', 'ab'])('ignores the deletion of a node that is not in %j', (others) => {
  const { list, names } = listOf(others);
  const unlinked = new Item('x');

  expect([list.delete(unlinked), names(), list.size]).toEqual([false, others, others.length]);
});
