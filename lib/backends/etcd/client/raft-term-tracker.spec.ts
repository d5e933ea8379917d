import { describe, expect, it } from '@jest/globals';
import { EtcdFailure } from './etcd-failure.js';
import { RaftTermTracker } from './raft-term-tracker.js';

describe('a leader change', () => {
  it('is not inferred from the first term seen or from a lagging member', () => {
    const termTracker = new RaftTermTracker();
    for (const term of [7, 6, 7]) termTracker.observe(term, 1_000);
    expect(termTracker.predatesLeader(0, 4_000)).toBe(false);
  });

  it('fails earlier requests after 100 ms', () => {
    const termTracker = new RaftTermTracker();
    termTracker.observe(7, 0);
    termTracker.observe(8, 1_000);
    expect(termTracker.predatesLeader(999, 1_099)).toBe(false);
    expect(termTracker.predatesLeader(999, 1_100)).toBe(true);
    expect(termTracker.predatesLeader(1_000, 4_000)).toBe(false);
  });

  it('does not cause a failover from the member that reports it', () => {
    const failure = EtcdFailure.of({ details: 'etcdserver: leader changed' });
    expect(failure).toMatchObject({ isDenied: false, shouldFailOver: false });
  });
});
