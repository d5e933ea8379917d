import { afterAll, expect, test } from '@jest/globals';
import { lastValueFrom, of, switchMap } from 'rxjs';

afterAll(() => void Reflect.deleteProperty(Symbol, 'observable'));

test('switchMap subscribes to a guarded result if Symbol.observable is defined after RxJS has loaded', async () => {
  Object.assign(Symbol, { observable: Symbol('observable') });
  const { lateObservable } = await import('../../../lib/nest/methods/late-observable.js');
  const charge = of('charged');
  const result = lateObservable(Promise.resolve(charge));
  expect(await lastValueFrom(of(0).pipe(switchMap(() => result)))).toBe('charged');
});
