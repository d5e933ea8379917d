import { describe, expect, it } from '@jest/globals';
import type { Clock } from './clock.js';
import { LockUnavailableError } from '../errors/errors.js';
import { retry, retryOutcome, type RetryPolicy } from './retry.js';

/** Its clock jumps to each timer. */
function createPolicy(): RetryPolicy {
  let nowMs = 0;
  const clock: Clock = {
    now: () => nowMs,
    setTimer: (callback, delayMs) => {
      nowMs += delayMs;
      queueMicrotask(callback);
      return { clear: () => undefined };
    },
  };
  return { clock, backoff: { initialMs: 10, maxMs: 40 }, budgetMs: 150 };
}

const failed = (cause: object): Error => new LockUnavailableError('failed', { cause });
const [denied, unknown] = [failed({ certainty: 'denied' }), failed({ certainty: 'unknown' })];
const final = failed({ certainty: 'denied', isFinal: true });

function failingWith(...errors: Error[]): () => Promise<string> {
  return async () => {
    const error = errors.shift();
    if (error) throw error;
    return 'done';
  };
}

describe('retry', () => {
  it('returns the first success', async () => {
    expect(await retry(createPolicy(), failingWith(denied, unknown))).toBe('done');
  });

  it.each([final, new TypeError('bug'), new LockUnavailableError('closed')])(
    'does not retry %s',
    async (error) => {
      await expect(retry(createPolicy(), failingWith(error))).rejects.toBe(error);
    },
  );

  it('reports an unknown outcome in preference to a later refusal', async () => {
    await expect(retry(createPolicy(), failingWith(unknown, final))).rejects.toBe(unknown);
  });

  it('stops once its signal has aborted', async () => {
    const policy = { ...createPolicy(), signal: AbortSignal.abort() };
    await expect(retry(policy, failingWith(denied))).rejects.toBe(denied);
  });

  it('backs off within its budget, and keeps an outcome unknown', async () => {
    const policy = createPolicy();
    const times: number[] = [];
    const outcome = await retryOutcome(policy, async () => {
      return { ok: false, certainty: times.push(policy.clock.now()) === 1 ? 'unknown' : 'denied' } as const;
    });
    expect(times).toEqual([0, 10, 30, 70, 110]);
    expect(outcome.certainty).toBe('unknown');
  });
});
