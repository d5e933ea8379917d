/** Node warns of a leak above ten listeners, and `pipeline()` into a reply of Fastify already adds nine. */
import type { ServerResponse } from 'node:http';
import { expect, test } from '@jest/globals';
import { Controller, Get, Res, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockModule, OncePerKey, OncePerKeyInterceptor } from 'nestjs-interlock';
import { serve } from '../../support/apps/http-app.js';

const ONCE = { within: '1h', onDuplicate: 'throw' } as const;

const limitsOf = (response: ServerResponse) => ({
  limit: response.getMaxListeners(),
  remaining: response.getMaxListeners() - response.listenerCount('close'),
});

@Controller()
class Downloads {
  @Get('plain')
  plain(@Res({ passthrough: true }) response: ServerResponse) {
    return limitsOf(response);
  }

  @Get('LockInterceptor')
  @UseInterceptors(LockInterceptor.on('a'), LockInterceptor.on('b'))
  locked(@Res({ passthrough: true }) response: ServerResponse) {
    return limitsOf(response);
  }

  @Get('OncePerKeyInterceptor')
  @UseInterceptors(OncePerKeyInterceptor.on('c', ONCE))
  intercepted(@Res({ passthrough: true }) response: ServerResponse) {
    return limitsOf(response);
  }

  @Get('OncePerKey')
  @OncePerKey('d', ONCE)
  async decorated(@Res({ passthrough: true }) response: ServerResponse) {
    return limitsOf(response);
  }
}

const APPLICATION = { imports: [LockModule.forRoot()], controllers: [Downloads] };

test.each(['LockInterceptor', 'OncePerKeyInterceptor', 'OncePerKey'])(
  'a handler with %s may add as many listeners to its response as one without',
  async (route) => {
    const { get } = await serve(APPLICATION);
    const { remaining } = (await get('/plain')).body as { remaining: number };
    expect(remaining).toBeGreaterThan(0);
    expect((await get(`/${route}`)).body).toMatchObject({ remaining });
  },
);

test('a response without a limit of listeners keeps none', async () => {
  const { get } = await serve(APPLICATION, (app) =>
    app.use((_: unknown, response: ServerResponse, next: () => void) => {
      response.setMaxListeners(0);
      next();
    }),
  );
  expect((await get('/OncePerKeyInterceptor')).body).toMatchObject({ limit: 0 });
});
