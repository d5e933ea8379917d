import { expect, test } from '@jest/globals';
import { History } from './history.js';

test('a lock that is heard of after its holder was killed has ended with that holder', () => {
  const history = new History('run', 'locks');
  const grant = { log: 'granted', key: 'run:key', invMs: 1, retMs: 2, ttlMs: 1_000, waitMs: 0 } as const;
  history.died('one', 3);
  history.take('one', { ...grant, id: 'a', fence: '1' });
  history.take('other', { ...grant, id: 'b', fence: '2' });
  expect(history.all.map(({ diedMs }) => diedMs)).toEqual([3, undefined]);
});
