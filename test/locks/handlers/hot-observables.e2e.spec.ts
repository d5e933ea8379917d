/** A hot Observable, such as that of `emit()`, can end a few microtasks after its handler has returned it. */
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, UseInterceptors, type DynamicModule } from '@nestjs/common';
import { LockInterceptor, LockModule, OncePerKeyInterceptor } from 'nestjs-interlock';
import { first, Subject } from 'rxjs';
import { serve } from '../../support/apps/http-app.js';

const passThrough = UseInterceptors({ intercept: (_, next) => next.handle() });

/** Counts the microtasks between the handler's return and the subscription to its result. */
async function microtasksBehind(
  interceptor: MethodDecorator,
  imports: DynamicModule[] = [],
): Promise<number> {
  @Controller()
  class Counter {
    @Get()
    @interceptor
    async count() {
      const counts = new Subject<{ count: number }>();
      const emit = (count: number): void => {
        counts.next({ count });
        if (count < 100) queueMicrotask(() => emit(count + 1));
      };
      emit(0);
      return counts.pipe(first());
    }
  }
  const { url } = await serve({ imports, controllers: [Counter] });
  return ((await (await fetch(url)).json()) as { count: number }).count;
}

/** Measured before the first lock module changes Nest. */
let plain: number | undefined;

describe.each([{}, { requestScope: true }])('with the options %j', (options) => {
  test.each([
    ['an interceptor of the application', passThrough],
    ['LockInterceptor', UseInterceptors(LockInterceptor.on('k'))],
    ['OncePerKeyInterceptor', UseInterceptors(OncePerKeyInterceptor.on('k', { within: '1h' }))],
  ])('the result behind %s is subscribed as early as in plain Nest', async (_, interceptor) => {
    plain ??= await microtasksBehind(passThrough);
    expect(await microtasksBehind(interceptor, [LockModule.forRoot(options)])).toBeLessThanOrEqual(plain);
  });
});
