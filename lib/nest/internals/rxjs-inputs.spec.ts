import { expect, test } from '@jest/globals';
import { from, Observable, of, Subject } from 'rxjs';
import { watchRxjsInputs } from './rxjs-inputs.js';

test('RxJS reveals the Promise that a call passes to from(), also after a nested call', () => {
  const outer = watchRxjsInputs(() => {
    expect(watchRxjsInputs(() => of(1)).passedOnlyPromises).toBe(false);
    return from(Promise.resolve());
  });
  expect(outer.passedOnlyPromises).toBe(true);
});

test('instanceof keeps its results, for subclasses too', () => {
  const strictProxy = new Proxy(
    {},
    {
      get: (_, name) => {
        throw new Error(`unknown ${String(name)}`);
      },
    },
  );
  const values: unknown[] = [null, strictProxy, of(1), new Subject()];
  const classify = () => [Observable, Subject].map((type) => values.filter((value) => value instanceof type));
  const expected = [values.slice(2), values.slice(3)];
  expect([watchRxjsInputs(classify).returned, classify()]).toEqual([expected, expected]);
});
