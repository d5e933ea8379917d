import { expect, test } from '@jest/globals';
import { LinkedList, type Link } from './linked-list.js';

class Knot implements Link<Knot> {
  before: Knot | undefined;
  after: Knot | undefined;
  constructor(readonly name: string) {}
}

function listOf(names: string): { list: LinkedList<Knot>; knots: Knot[]; names: () => string } {
  const list = new LinkedList<Knot>();
  const knots = Array.from(names, (name) => new Knot(name));
  for (const knot of knots) list.add(knot);
  return {
    list,
    knots,
    names: () =>
      list
        .toArray()
        .map(({ name }) => name)
        .join(''),
  };
}

test('they stand in the order in which they came', () => {
  const { list, names } = listOf('abc');

  expect([names(), list.size, list.first?.name, list.last?.name]).toEqual(['abc', 3, 'a', 'c']);
});

test.each([
  [0, 'bcd'],
  [1, 'acd'],
  [3, 'abc'],
])('number %i can leave', (index, left) => {
  const { list, knots, names } = listOf('abcd');
  const knot = knots[index] as Knot;

  expect(list.delete(knot)).toBe(true);
  expect([names(), list.size, list.first?.name, list.last?.name]).toEqual([left, 3, left[0], left[2]]);
  expect([knot.before, knot.after]).toEqual([undefined, undefined]);
});

test('the last one leaves nothing behind', () => {
  const { list, knots } = listOf('ab');
  for (const knot of knots) list.delete(knot);

  expect([list.size, list.first, list.last, list.toArray()]).toEqual([0, undefined, undefined, []]);
});

test('who left can come back, at the end', () => {
  const { list, knots, names } = listOf('abc');
  list.delete(knots[0] as Knot);
  list.add(knots[0] as Knot);

  expect(names()).toBe('bca');
});

test.each(['', 'a', 'ab'])('who does not stand in %j cannot leave it', (others) => {
  const { list, names } = listOf(others);
  const stranger = new Knot('x');

  expect([list.delete(stranger), names(), list.size]).toEqual([false, others, others.length]);
});
