import { expect, it } from '@jest/globals';
import { Blocker } from './blocker.js';
import { ClusterView } from './cluster-view.js';

it.each([
  ['keeps its timeouts', 'first', { timeouts: 3, state: 'stuck' }],
  ['does not pass its timeouts on to the next', 'second', { timeouts: 0, state: 'held' }],
])('a holder %s', (_, owner, expected) => {
  const blocker = new Blocker({ key: 'k', name: 'k', pattern: undefined }, 'first', 0);
  Object.assign(blocker, { timeouts: 3, callers: 1 });
  const holders = [{ owner, take: 1, fence: 1n, expiresInMs: 30_000 }];
  for (const atMs of [10_000, 25_000])
    blocker.confirm(
      { key: 'k', mode: 'exclusive', of: 1, holders, waiting: 1 },
      new ClusterView([], atMs, false),
    );
  expect(blocker).toMatchObject({ owner, ...expected });
});
