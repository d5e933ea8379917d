import { expect, it } from '@jest/globals';
import type { HolderSnapshot } from '../../spi/lock-backend.js';
import { Blocker } from './blocker.js';
import { Blockers } from './blockers.js';
import { ClusterView } from './cluster-view.js';

const LOCK = { key: 'k', name: 'k', pattern: undefined };
const holdersOf = (...owners: string[]): HolderSnapshot[] =>
  owners.map((owner) => ({ owner, take: 1, fence: 1n, expiresInMs: 30_000 }));

it.each([
  ['keeps its timeouts', 'first', [1, true]],
  ['does not pass its timeouts on to the next', 'second', [0, false]],
])('a holder %s', (_, owner, expected) => {
  const blocker = new Blocker(LOCK, 0);
  blocker.meet('first', 0);
  blocker.onRefusal(true, 100_000);
  const snapshot = { key: 'k', mode: 'exclusive', of: 1, holders: holdersOf(owner), waiting: 1 } as const;
  blocker.confirm(snapshot, new ClusterView([], 125_000));
  expect([blocker.timeouts, blocker.isStuck(125_000)]).toEqual(expected);
});

it.each(['permits', 'shared'] as const)(
  'hung holders in mode %s stay stuck while the server names each in turn',
  (mode) => {
    const blockers = new Blockers();
    const holders = holdersOf('a', 'b', 'c');
    const blamed = new Set<string | undefined>();
    for (let second = 0; second < 180; second++) {
      const view = new ClusterView([], second * 1_000);
      blockers.meet(LOCK, holders[second % 3]?.owner, view.atMs)?.onRefusal(true, view.atMs);
      for (const due of blockers.dueForCheck(view.atMs)) {
        due.checkedAtMs = view.atMs;
        blockers.confirm(due, { key: 'k', mode, of: 3, holders, waiting: 0 }, view);
      }
      if (second >= 130) blamed.add(blockers.stuck(view.atMs)[0]?.owner);
    }
    expect([...blamed]).toEqual([expect.any(String)]);
  },
);
