import { describe, expect, it } from '@jest/globals';
import type { Claim } from '../../../seam/lock-backend.js';
import { ClaimFormat } from './claim-format.js';

const alone: Claim = { key: 'k', owner: 'ann', mode: 'exclusive', take: 1, of: 1, ttlMs: 5_000, queue: true };
const permit: Claim = { ...alone, mode: 'permits', of: 3 };

describe('the terms of a claim', () => {
  it('are written once for claims that differ in key and owner alone', () => {
    const format = new ClaimFormat('c', 0, true);
    const terms = format.termsOf(alone, true);
    expect(terms.text).toBe('$4\r\n5000\r\n$9\r\ne|=5000=c\r\n$2\r\nqn\r\n');
    expect(format.termsOf({ ...alone, key: 'other', owner: 'bob' }, true)).toBe(terms);
  });

  it.each<[Partial<Claim>, Claim, string]>([
    [{ ttlMs: 9_000 }, alone, '9000 e|=9000=c qn'],
    [{ queue: false }, alone, '5000 e|=5000=c n'],
    [{ firm: true }, alone, '5000 e|c qn'],
    [{ mode: 'shared' }, alone, '5000 s|c qn'],
    [{ take: 2 }, permit, '5000 p,2,3|c qn'],
    [{ of: 4 }, permit, '5000 p,1,4|c qn'],
  ])('are its own when it differs from the one before by %j', (change, before, values) => {
    const format = new ClaimFormat('c', 0, true);
    format.termsOf(before, true);
    expect(format.termsOf({ ...before, ...change }, true).values.join(' ')).toBe(values);
  });

  it("ask for the server's time as soon as the next number will not do", () => {
    const format = new ClaimFormat('c', 200, true);
    format.termsOf(alone, true);
    expect(format.termsOf(alone, false).values).toEqual(['5000', 'e+200|c', 'q', '5200']);
  });
});
