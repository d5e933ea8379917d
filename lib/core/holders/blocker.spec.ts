import { expect, it } from '@jest/globals';
import { Blocker } from './blocker.js';
import { Blockers } from './blockers.js';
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

it.each(['permits', 'shared'] as const)(
  'hung holders in mode %s stay stuck while the server names each in turn',
  (mode) => {
    const blockers = new Blockers();
    const holders = ['a', 'b', 'c'].map((owner) => ({ owner, take: 1, fence: 1n, expiresInMs: 30_000 }));
    const seen = new Set<Blocker | undefined>();
    for (let second = 0; second < 60; second++) {
      const view = new ClusterView([], second * 1_000, false);
      blockers.onTimeout({ key: 'k', name: 'k', pattern: undefined }, holders[second % 3]?.owner, view.atMs);
      for (const due of blockers.dueForCheck(view.atMs))
        blockers.confirm(due, { key: 'k', mode, of: 3, holders, waiting: 0 }, view);
      if (second >= 20) seen.add(blockers.stuck[0]);
    }
    expect([...seen]).toEqual([expect.any(Blocker)]);
  },
);
