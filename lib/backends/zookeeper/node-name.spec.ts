import { expect, it } from '@jest/globals';
import { keyOfName, queueOf, nameOfKey, parseNode, stemOf, successorOf } from './node-name.js';

const claim = { key: 'app:k', owner: 'o', mode: 'permits', take: 2, of: 5, ttlMs: 1, queue: true } as const;

it('keeps the queue order when sequence numbers overflow', () => {
  const stem = stemOf(claim, 'a1');
  const numbers = ['2147483646', '2147483647', '-2147483648', '-2147483647', '-999999999', '-000000005'];
  const names = numbers.map((number) => stem + number);
  expect(queueOf([...names].reverse()).map(({ name }) => name)).toEqual(names);
});

it('encodes the mode and permits in the name, and keeps them in a replacement', () => {
  const node = parseNode(`${stemOf(claim, 'a1')}0000000007`);
  expect(node).toMatchObject({
    mode: 'permits',
    take: 2,
    of: 5,
    sessionId: 'a1',
    sequence: 7,
    timed: undefined,
  });
  const next = parseNode(successorOf(node!, 'b2', 'lingering'));
  expect(next).toMatchObject({ ...node, name: next?.name, sessionId: 'b2', timed: 'lingering' });
});

it.each(['lock-0000000001', '_c_8e5c-lock-0000000001', 'x-short-a1-0000000001', '', 'x'])(
  'treats %j as a foreign node',
  (name) => expect(parseNode(name)).toBeUndefined(),
);

it('round-trips keys with slashes through a single node name', () => {
  for (const key of ['app:a/b', 'a/b:c//', 'app:..']) {
    expect(nameOfKey(key)).not.toContain('/');
    expect(keyOfName(nameOfKey(key))).toBe(key);
  }
});
