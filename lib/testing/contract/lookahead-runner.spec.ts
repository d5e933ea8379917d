import { expect, it } from '@jest/globals';
import { LookaheadRunner } from './lookahead-runner.js';

it('limits concurrency and reports a failure only for the failed task', async () => {
  const begun: number[] = [];
  const ahead = new LookaheadRunner(
    Array.from({ length: 4 }, (_, nth) => async () => {
      begun.push(nth);
      if (nth === 1) throw new Error('broken');
    }),
    2,
  );
  await ahead.result(0);
  expect(begun).toEqual([0, 1]);
  await expect(ahead.result(1)).rejects.toThrow('broken');
  expect(begun).toEqual([0, 1, 2]);
  await ahead.result(3);
  expect(begun).toEqual([0, 1, 2, 3]);
});

it('reruns a task whose result is requested again', async () => {
  let tries = 0;
  const ahead = new LookaheadRunner(
    [
      async () => {
        if (++tries === 1) throw new Error('held up');
      },
    ],
    1,
  );
  await expect(ahead.result(0)).rejects.toThrow('held up');
  await ahead.result(0);
  expect(tries).toBe(2);
});
