import { describe, expect, it } from '@jest/globals';
import { EtcdFailure } from './etcd-failure.js';
import { RaftTermTracker } from './raft-term-tracker.js';

describe('a change of leader', () => {
  it('is neither the first term that is heard of, nor that of a member which lags', () => {
    const termTracker = new RaftTermTracker();
    for (const term of [7, 6, 7]) termTracker.observe(term, 1_000);
    expect(termTracker.predatesLeader(0, 4_000)).toBe(false);
  });

  it('ends the wait for what was sent before it, after 100 ms', () => {
    const termTracker = new RaftTermTracker();
    termTracker.observe(7, 0);
    termTracker.observe(8, 1_000);
    expect(termTracker.predatesLeader(999, 1_099)).toBe(false);
    expect(termTracker.predatesLeader(999, 1_100)).toBe(true);
    expect(termTracker.predatesLeader(1_000, 4_000)).toBe(false);
  });

  it('is no reason to leave the member that tells of it', () => {
    const failure = EtcdFailure.of({ details: 'etcdserver: leader changed' });
    expect(failure).toMatchObject({ isDenied: false, shouldFailOver: false });
  });
});
