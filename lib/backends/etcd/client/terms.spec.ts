import { describe, expect, it } from '@jest/globals';
import { EtcdFailure } from './etcd-failure.js';
import { Terms } from './terms.js';

describe('a change of leader', () => {
  it('is neither the first term that is heard of, nor that of a member which lags', () => {
    const terms = new Terms();
    for (const term of [7, 6, 7]) terms.learn(term, 1_000);
    expect(terms.isOutlived(0, 4_000)).toBe(false);
  });

  it('ends the wait for what was sent before it, after 100 ms', () => {
    const terms = new Terms();
    terms.learn(7, 0);
    terms.learn(8, 1_000);
    expect(terms.isOutlived(999, 1_099)).toBe(false);
    expect(terms.isOutlived(999, 1_100)).toBe(true);
    expect(terms.isOutlived(1_000, 4_000)).toBe(false);
  });

  it('is no reason to leave the member that tells of it', () => {
    const failure = EtcdFailure.of({ details: 'etcdserver: leader changed' });
    expect(failure).toMatchObject({ isDenied: false, isOfMember: false });
  });
});
