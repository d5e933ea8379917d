import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import type { NestInterceptor } from '@nestjs/common';
import { ScopedRequest } from './scoped-request.js';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as NodeJS.GCFunction;

it('leaves nothing of a finished request for a full garbage collection', () => {
  const [requests, bytesEach] = [200, 40_000];
  collect();
  const before = getHeapStatistics().used_heap_size;

  for (let nth = 0; nth < requests; nth++) {
    const interceptor: NestInterceptor & { data: number[] } = {
      data: Array.from({ length: bytesEach / 8 }, () => 0.5),
      intercept: (_context, next) => next.handle(),
    };
    new ScopedRequest([interceptor]).finish(undefined, (result) => result);
  }
  collect({ type: 'minor' });

  expect(getHeapStatistics().used_heap_size - before).toBeLessThan((requests * bytesEach) / 4);
});
