import { describe, expect, test } from '@jest/globals';
import {
  Catch,
  Controller,
  HttpException,
  Inject,
  Post,
  type ArgumentsHost,
  type ExceptionFilter,
  type Provider,
  type Type,
} from '@nestjs/common';
import {
  APP_FILTER,
  ApplicationConfig,
  BaseExceptionFilter,
  ExternalContextCreator,
  HttpAdapterHost,
} from '@nestjs/core';
import { Test } from '@nestjs/testing';
import {
  DelegatingLockExceptionFilter as Delegating,
  LockKeyError,
  LockModule,
  LockTimeoutError,
  LockUnavailableError,
} from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, PLATFORMS } from '../../support/apps/platforms.js';
import { recordLog } from '../../support/apps/log-recorder.js';

declare const NEST_MAJOR: number;

const log = recordLog();
const BUSY = 'This is in use right now; try again.';

@Controller()
class Api {
  @Post('busy') busy(): void {
    throw new LockTimeoutError('"secret" is busy', { key: 'secret', waitedMs: 0 });
  }

  @Post('outage') outage(): void {
    throw new LockUnavailableError('unreachable');
  }

  @Post('mistake') mistake(): void {
    throw new LockKeyError('no key');
  }

  @Post('plain') plain(): void {
    throw new HttpException(BUSY, 409);
  }
}

type Answer = (exception: HttpException, send: (body: object) => void, host: ArgumentsHost) => unknown;

/** A filter with a dependency. */
function filterOf(answer: Answer, ...types: Type[]): Type<ExceptionFilter> {
  @Catch(...types)
  class Filter {
    constructor(@Inject(HttpAdapterHost) private readonly adapter: HttpAdapterHost) {}

    catch(exception: HttpException, host: ArgumentsHost): unknown {
      const response: unknown = host.switchToHttp().getResponse();
      const status = exception instanceof HttpException ? exception.getStatus() : 500;
      return answer(exception, (body) => void this.adapter.httpAdapter.reply(response, body, status), host);
    }
  }
  return Filter;
}

const named = (by: string, ...types: Type[]): Type<ExceptionFilter> =>
  filterOf(({ message }, send) => send({ by, message }), ...types);
const CatchAll = named('catch-all');

describe.each(PLATFORMS)('on %s', (platform) => {
  async function start(filters: Type[], inMain: Type<ExceptionFilter>[] = []) {
    const providers = filters.map((useClass): Provider => ({ provide: APP_FILTER, useClass }));
    const root = { imports: [LockModule.forRoot()], controllers: [Api], providers };
    const module = await Test.createTestingModule(root).compile();
    const app = closeLater(module.createNestApplication(await adapterOf(platform)));
    app.useGlobalFilters(...inMain.map((Filter) => new Filter(app.get(HttpAdapterHost))));
    await app.listen(0, '127.0.0.1');
    const post = async (path: string) => {
      const response = await fetch(`${await app.getUrl()}/${path}`, { method: 'POST' });
      const body: unknown = await response.json().catch(() => 'no JSON');
      return { status: response.status, retryAfter: response.headers.get('retry-after'), body };
    };
    return { app, post };
  }

  test.each<[string, Type[], Type<ExceptionFilter>[], string]>([
    ['a later catch-all', [Delegating, CatchAll], [], 'catch-all'],
    ['an earlier catch-all', [CatchAll, Delegating], [], 'catch-all'],
    ['a catch-all in main.ts', [Delegating], [CatchAll], 'catch-all'],
    [
      'the last filter that matches',
      [CatchAll, Delegating],
      [named('http', HttpException), named('no', TypeError)],
      'http',
    ],
    ['a catch-all, also if it is registered twice', [CatchAll, Delegating, Delegating], [], 'catch-all'],
  ])('a lock error reaches %s, as an HttpException does', async (_, filters, inMain, by) => {
    const { post } = await start(filters, inMain);
    const expected = { status: 409, retryAfter: null, body: { by, message: BUSY } };
    expect([await post('busy'), await post('plain')]).toEqual([expected, expected]);
  });

  test('the exception has the safe body and the cause, and only a 500 is logged', async () => {
    const echo = filterOf((error, send) => send({ sent: error.getResponse(), cause: String(error.cause) }));
    const { post } = await start([Delegating, echo]);
    expect(await post('outage')).toEqual({
      status: 503,
      retryAfter: '1',
      body: {
        sent: {
          statusCode: 503,
          error: 'LockUnavailableError',
          code: 'LOCK_UNAVAILABLE',
          message: expect.any(String),
        },
        cause: 'LockUnavailableError: unreachable',
      },
    });
    expect(log.error).toEqual([]);
    expect(await post('mistake')).toMatchObject({
      status: 500,
      body: { sent: { message: 'Internal server error' } },
    });
    expect(log.error).toEqual(['no key']);
  });

  @Catch()
  class Inherited extends BaseExceptionFilter {}
  @Catch()
  class CatchAllSubclass extends Delegating {}
  const handingBack = filterOf((error, _send, host) => delegating.catch(error.cause as LockKeyError, host));
  let delegating: Delegating;

  test.each<[string, Type[]]>([
    ['no other filter', [Delegating]],
    ['a subclass of BaseExceptionFilter', [Delegating, Inherited]],
    ['a subclass of its own that catches everything', [CatchAllSubclass]],
    ['a filter that hands the lock error back', [handingBack, Delegating]],
    ['a GraphQL filter that returns the exception', [Delegating, filterOf((error) => error)]],
    ['an async one that does so', [Delegating, filterOf(async (error) => error)]],
  ])('the answer is that of LockExceptionFilter with %s', async (_, filters) => {
    const { app, post } = await start(filters);
    delegating = new Delegating(app.get(HttpAdapterHost), app.get(ApplicationConfig));
    expect(await post('busy')).toMatchObject({ status: 409, body: { code: 'LOCK_TIMEOUT', message: BUSY } });
  });

  const answerLater: Answer = (_error, send) => Promise.resolve().then(() => send({ by: 'async' }));
  const throwOnce: Answer = (error, send) => {
    if (error instanceof HttpException) throw new TypeError('broken filter');
    send({ by: 'second attempt' });
  };

  // On Nest 10, Express 4 never answers after a filter has thrown.
  test.each(Object.entries({ 'is async': answerLater, ...(NEST_MAJOR > 10 && { throws: throwOnce }) }))(
    'a filter that %s has the same effect as for any HttpException',
    async (_, answer) => {
      const { post } = await start([Delegating, filterOf(answer)]);
      expect(await post('busy')).toEqual(await post('plain'));
    },
  );

  test('a resolver gets the HttpException of LockExceptionFilter', async () => {
    const { app } = await start([Delegating, CatchAll]);
    const [api, none] = [app.get(Api), undefined];
    const contexts = app.get(ExternalContextCreator);
    const resolver = contexts.create(api, api.busy, 'busy', none, none, none, none, none, 'graphql');
    await expect(resolver()).rejects.toMatchObject({ status: 409, response: { code: 'LOCK_TIMEOUT' } });
  });
});
