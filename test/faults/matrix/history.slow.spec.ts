import { expect, test } from '@jest/globals';
import { History } from './history.js';

test('a grant that is reported after its holder was killed ends at the time of the kill', () => {
  const history = new History('run', 'locks');
  const grant = { log: 'granted', key: 'run:key', invMs: 1, retMs: 2, ttlMs: 1_000, waitMs: 0 } as const;
  history.died('one', 3);
  history.record('one', { ...grant, id: 'a', fence: '1' });
  history.record('other', { ...grant, id: 'b', fence: '2' });
  expect(history.all.map(({ diedMs }) => diedMs)).toEqual([3, undefined]);
});
