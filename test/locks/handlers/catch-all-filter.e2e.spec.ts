/** A global `LockExceptionFilter` beside the application's own global filters. */
import { describe, expect, test } from '@jest/globals';
import {
  Catch,
  Controller,
  ForbiddenException,
  Module,
  Post,
  UseInterceptors,
  type ArgumentsHost,
  type Provider,
  type Type,
} from '@nestjs/common';
import { APP_FILTER, ExternalContextCreator, HttpAdapterHost } from '@nestjs/core';
import {
  LockError,
  LockExceptionFilter,
  LockInterceptor,
  LockModule,
  LockTimeoutError,
  LockUnavailableError,
} from 'nestjs-interlock';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { serve, type HttpApp } from '../../support/apps/http-app.js';

@Controller()
class Api {
  @Post('busy') busy(): void {
    throw new LockTimeoutError('busy', { key: 'k', waitedMs: 0 });
  }

  @Post('outage') outage(): void {
    throw new LockUnavailableError('unreachable');
  }

  @Post('other') other(): void {
    throw new ForbiddenException();
  }
}

function answer(host: ArgumentsHost, status: number): void {
  host.switchToHttp().getResponse<{ sendStatus(status: number): void }>().sendStatus(status);
}

function answering(status: number, ...types: Type[]): Type {
  @Catch(...types)
  class Filter {
    catch(_error: unknown, host: ArgumentsHost): void {
      answer(host, status);
    }
  }
  return Filter;
}

const CatchAll = answering(418);
const global = (useClass: Type): Provider => ({ provide: APP_FILTER, useClass });

/** The statuses for a busy key, an outage and another error. */
async function statusesOf({ post }: HttpApp): Promise<number[]> {
  return Promise.all(['/busy', '/outage', '/other'].map(async (path) => (await post(path)).status));
}

async function statusesWith(...filters: Type[]): Promise<number[]> {
  const providers = filters.map(global);
  return statusesOf(await serve({ imports: [LockModule.forRoot()], controllers: [Api], providers }));
}

describe('lock errors reach LockExceptionFilter, and other errors the catch-all', () => {
  test.each([
    ['before it', [CatchAll, LockExceptionFilter]],
    ['after it', [LockExceptionFilter, CatchAll]],
    ['after it, for every Error', [LockExceptionFilter, answering(418, Error)]],
  ])('that is registered %s', async (_, filters) => {
    expect(await statusesWith(...filters)).toEqual([409, 503, 418]);
  });

  test('of an imported module, also with LockTestingModule', async () => {
    @Module({ providers: [global(CatchAll)] })
    class SharedModule {}
    const imports = [SharedModule, LockTestingModule.passThrough()];
    const app = await serve({ imports, controllers: [Api], providers: [global(LockExceptionFilter)] });
    expect(await statusesOf(app)).toEqual([409, 503, 418]);
  });

  test('of useGlobalFilters', async () => {
    const app = await serve({ imports: [LockModule.forRoot()], controllers: [Api] }, (nest) =>
      nest.useGlobalFilters(new LockExceptionFilter(nest.get(HttpAdapterHost)), new CatchAll() as never),
    );
    expect(await statusesOf(app)).toEqual([409, 503, 418]);
  });
});

test('a key that reads a cookie fails with 500 if the application has no cookie parser', async () => {
  @Controller()
  class Sessions {
    @Post() @UseInterceptors(LockInterceptor.on('session:<cookies.id>')) run(): void {}
  }
  const { post } = await serve({
    imports: [LockModule.forRoot()],
    controllers: [Sessions],
    providers: [global(LockExceptionFilter)],
  });
  expect((await post('/', {}, { cookie: 'id=7' })).status).toBe(500);
});

test('a subclass gets the lock errors that it names', async () => {
  @Catch(LockTimeoutError)
  class BusyFilter extends LockExceptionFilter {
    override catch(_error: LockError, host: ArgumentsHost): void {
      answer(host, 429);
    }
  }
  expect(await statusesWith(BusyFilter, CatchAll)).toEqual([429, 418, 418]);
});

describe('a filter that names a lock error', () => {
  const Busy = answering(423, LockTimeoutError, ForbiddenException);

  test('keeps its precedence after LockExceptionFilter', async () => {
    expect(await statusesWith(LockExceptionFilter, CatchAll, Busy)).toEqual([423, 503, 423]);
  });

  test('passes the catch-all only with that error', async () => {
    expect(await statusesWith(LockExceptionFilter, Busy, CatchAll)).toEqual([423, 503, 418]);
  });

  test('gains no precedence before LockExceptionFilter', async () => {
    expect(await statusesWith(Busy, LockExceptionFilter, CatchAll)).toEqual([409, 503, 418]);
  });
});

describe("a handler that a library binds after startup keeps Nest's order", () => {
  function returning(answer: string, ...types: Type[]): Type {
    @Catch(...types)
    class Filter {
      catch(): string {
        return answer;
      }
    }
    return Filter;
  }
  const [Settling, Busy] = [returning('settled'), returning('busy', LockTimeoutError)];

  test.each([
    ['a later catch-all', [LockExceptionFilter, Settling], 'settled'],
    ['a catch-all after a filter for the error', [LockExceptionFilter, Busy, Settling], 'settled'],
    ['a filter for the error after a catch-all', [LockExceptionFilter, Settling, Busy], 'busy'],
    ['a later filter for other errors', [Settling, LockExceptionFilter, returning('no', TypeError)], 409],
  ])('with %s', async (_, filters, expected) => {
    const providers = filters.map(global);
    const { app } = await serve({ imports: [LockModule.forRoot()], controllers: [Api], providers });
    const api = app.get(Api);
    const none = undefined;
    const contexts = app.get(ExternalContextCreator);
    const bound = contexts.create(api, api.busy, 'busy', none, none, none, none, none, 'telegraf');
    expect(await bound().catch((error: { status: number }) => error.status)).toBe(expected);
  });
});
