import type { Clock } from '../../common/clock.js';

/** What the work comes to, or a rejection when that takes longer. */
export function within<T>(clock: Clock, limitMs: number, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(() => reject(new Error(`no response within ${limitMs} ms`)), limitMs);
    work.then(resolve, reject).finally(() => timer.clear());
  });
}
