import { describe, expect, it } from '@jest/globals';
import { WarnOnce } from './warn-once.js';

const IDS = Array.from({ length: 1_001 }, (_, id) => id);

describe('WarnOnce', () => {
  it('admits each warning once', () => {
    const warnings = new WarnOnce();
    expect(['a', 'b', 'a', 'b', 'c'].filter((id) => warnings.markIfNew(id))).toEqual(['a', 'b', 'c']);
  });

  it('does not count a check as a warning', () => {
    const warnings = new WarnOnce();
    expect(warnings.isSuppressed('a')).toBe(false);
    expect(warnings.markIfNew('a')).toBe(true);
    expect(warnings.isSuppressed('a')).toBe(true);
  });

  it('suppresses all warnings after the first 1,000', () => {
    const warnings = new WarnOnce<number>();
    expect(IDS.filter((id) => !warnings.markIfNew(id))).toEqual([1_000]);
    expect(IDS.filter((id) => !warnings.isSuppressed(id))).toEqual([]);
  });

  it('admits every new warning with forget-oldest, and remembers the last 1,000', () => {
    const warnings = new WarnOnce<number>('forget-oldest');
    expect(IDS.filter((id) => !warnings.markIfNew(id))).toEqual([]);
    expect(IDS.filter((id) => !warnings.isSuppressed(id))).toEqual([0]);
  });
});
