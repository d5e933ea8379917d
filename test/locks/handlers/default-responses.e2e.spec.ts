/** The responses to lock errors in an application that registers no filter of this package. */
import { describe, expect, test } from '@jest/globals';
import {
  Catch,
  Controller,
  HttpException,
  Inject,
  Injectable,
  Module,
  Post,
  Scope,
  UseInterceptors,
  type ArgumentsHost,
  type ExceptionFilter,
  type INestApplication,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import {
  APP_FILTER,
  ContextIdFactory,
  ExternalContextCreator,
  HttpAdapterHost,
  REQUEST,
  type ContextIdStrategy,
} from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import {
  DelegatingLockExceptionFilter,
  LockError,
  LockExceptionFilter,
  LockInterceptor,
  LockKeyError,
  LockModule,
  LockTimeoutError,
  LockUnavailableError,
} from 'nestjs-interlock';
import { lastValueFrom, throwError } from 'rxjs';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { adapterOf, PLATFORMS } from '../../support/apps/platforms.js';
import { freePort } from '../../support/network/ports.js';

const log = recordLog();
const BUSY = 'This is in use right now; try again.';
const busy = (): LockTimeoutError => new LockTimeoutError('"secret" is busy', { key: 'secret', waitedMs: 0 });

@Controller()
class Api {
  @Post('busy') busy(): void {
    throw busy();
  }

  @Post('outage') outage(): void {
    throw new LockUnavailableError('unreachable');
  }

  @Post('input') @UseInterceptors(LockInterceptor.on('seat:<body.id>')) input(): void {}

  @Post('mistake') mistake(): void {
    throw new LockKeyError('"secret" is invalid');
  }
}

@Controller()
class Messages {
  @MessagePattern('busy') busy(): void {
    throw busy();
  }
}

/** Sends the message of any error, as many applications do. */
function replying(by: string, ...types: Type[]): Type<ExceptionFilter> {
  @Catch(...types)
  class Filter {
    constructor(@Inject(HttpAdapterHost) private readonly adapter: HttpAdapterHost) {}

    catch(error: Error, host: ArgumentsHost): void {
      const status = error instanceof HttpException ? error.getStatus() : 599;
      this.adapter.httpAdapter.reply(host.getArgByIndex(1), { by, message: error.message }, status);
    }
  }
  return Filter;
}

function calling(answer: (error: Error) => unknown, ...types: Type[]): Type<ExceptionFilter> {
  @Catch(...types)
  class Filter {
    catch(error: Error): unknown {
      return answer(error);
    }
  }
  return Filter;
}

const global = (useClass: Type, scope = Scope.DEFAULT): Provider => ({
  provide: APP_FILTER,
  useClass,
  scope,
});
const compile = ({ imports = [], ...rest }: ModuleMetadata) =>
  Test.createTestingModule({
    imports: [LockModule.forRoot(), ...imports],
    controllers: [Api, Messages],
    ...rest,
  }).compile();

describe.each(PLATFORMS)('a route on %s', (platform) => {
  async function start(root: ModuleMetadata, prepare?: (app: INestApplication) => unknown) {
    const app = closeLater((await compile(root)).createNestApplication(await adapterOf(platform)));
    prepare?.(app);
    await app.listen(0, '127.0.0.1');
    return async (path: string) => {
      const response = await fetch(`${await app.getUrl()}/${path}`, { method: 'POST' });
      const body: unknown = await response.json();
      return { status: response.status, retryAfter: response.headers.get('retry-after'), body };
    };
  }

  test('gets 409, 503, 400 and 500, and only the 500 is logged as an error', async () => {
    const post = await start({});
    const responses = await Promise.all(['busy', 'outage', 'input', 'mistake'].map(post));
    expect(responses.map(({ status }) => status)).toEqual([409, 503, 400, 500]);
    expect(JSON.stringify(responses)).not.toContain('secret');
    expect(log.error).toEqual(['"secret" is invalid']);
  });

  test.each([[[]], [[global(replying('own'))]]])(
    'logs a 409 and a 503, but not each one of a burst',
    async (providers) => {
      const post = await start({ providers });
      for (let count = 0; count < 15; count++) await post('busy');
      await post('outage');
      expect(log.warn).toEqual([
        ...Array<string>(10).fill('A request was refused with status 409: "secret" is busy'),
        'A request was refused with status 503: unreachable',
      ]);
    },
  );

  const Own = replying('own');
  @Module({ providers: [global(Own)] })
  class Shared {}

  test.each<[string, ModuleMetadata, ((app: INestApplication) => unknown)?]>([
    ['in main.ts', {}, (app) => app.useGlobalFilters(new Own(app.get(HttpAdapterHost)))],
    ['in the root module', { providers: [global(Own)] }, () => undefined],
    ['in an imported module', { imports: [Shared] }, () => undefined],
    ['for HttpException', { providers: [global(replying('own', HttpException))] }, () => undefined],
    [
      'with request scope',
      { providers: [global(Own, Scope.REQUEST), global(replying('no'))] },
      () => undefined,
    ],
    [
      'beside a filter with request scope for other errors',
      { providers: [global(Own), global(replying('no', TypeError), Scope.REQUEST)] },
      () => undefined,
    ],
    [
      'with request scope, through DelegatingLockExceptionFilter',
      { providers: [global(Own, Scope.REQUEST), global(DelegatingLockExceptionFilter)] },
      () => undefined,
    ],
  ])('is answered by a global filter %s', async (_, root, prepare) => {
    const post = await start(root, prepare);
    expect(await post('busy')).toEqual({ status: 409, retryAfter: null, body: { by: 'own', message: BUSY } });
    expect(await post('outage')).toMatchObject({ status: 503, retryAfter: '1', body: { by: 'own' } });
    expect(await post('mistake')).toMatchObject({ body: { by: 'own', message: 'Internal server error' } });
  });

  test('gets the filter instance of its own request', async () => {
    @Catch()
    class PerRequest {
      constructor(
        @Inject(REQUEST) private readonly request: { readonly url: string },
        @Inject(HttpAdapterHost) private readonly adapter: HttpAdapterHost,
      ) {}

      catch(error: HttpException, host: ArgumentsHost): void {
        this.adapter.httpAdapter.reply(host.getArgByIndex(1), [this.request.url], error.getStatus());
      }
    }
    const post = await start({ providers: [global(PerRequest, Scope.REQUEST)] });
    expect(await Promise.all(['busy', 'outage'].map(post))).toMatchObject([
      { status: 409, body: ['/busy'] },
      { status: 503, body: ['/outage'] },
    ]);
  });

  test('is answered by a durable filter', async () => {
    const tenant = ContextIdFactory.create();
    ContextIdFactory.apply({ attach: (own) => (info) => (info.isTreeDurable ? tenant : own) });
    closeLater({ close: async () => ContextIdFactory.apply(undefined as unknown as ContextIdStrategy) });
    @Catch()
    @Injectable({ scope: Scope.REQUEST, durable: true })
    class Durable extends Own {}
    const provider = { provide: APP_FILTER, useClass: Durable, scope: Scope.REQUEST, durable: true };
    const post = await start({ providers: [provider] });
    expect(await post('busy')).toMatchObject({ status: 409, body: { by: 'own' } });
  });

  test.each<[string, Provider[]]>([
    ['before the catch-all', [global(replying('named', LockTimeoutError)), global(Own)]],
    ['after the catch-all', [global(Own), global(replying('named', LockTimeoutError))]],
    ['with request scope', [global(replying('named', LockTimeoutError), Scope.REQUEST), global(Own)]],
  ])('gives the lock error itself to a filter that names it, %s', async (_, providers) => {
    const post = await start({ providers });
    expect((await post('busy')).body).toEqual({ by: 'named', message: '"secret" is busy' });
    expect(await post('outage')).toMatchObject({ status: 503, body: { by: 'own' } });
  });

  test('is answered by a registered LockExceptionFilter before a catch-all with request scope', async () => {
    const post = await start({ providers: [global(Own, Scope.REQUEST), global(LockExceptionFilter)] });
    expect(await post('busy')).toMatchObject({ status: 409, body: { code: 'LOCK_TIMEOUT' } });
  });

  test('gives a catch-all a mistake as an unknown error, which error trackers report', async () => {
    const seen: Error[] = [];
    const post = await start({ providers: [global(calling((error) => (seen.push(error), error)))] });
    expect((await post('mistake')).status).toBe(500);
    expect(seen.map((error) => [error instanceof HttpException, error.cause])).toEqual([
      [false, expect.any(LockKeyError)],
    ]);
    expect(log.error).toEqual(['"secret" is invalid']);
  });
});

describe('a handler that a library binds', () => {
  async function call(type: string, providers: Provider[], filters = true): Promise<unknown> {
    const app = await closeLater((await compile({ providers })).createNestApplication()).init();
    const [api, none] = [app.get(Api), undefined];
    const contexts = app.get(ExternalContextCreator);
    return contexts.create(api, api.busy, 'busy', none, none, none, none, { filters }, type)();
  }
  const rethrow = (error: Error): never => {
    throw error;
  };

  test.each<[string, Type[], boolean]>([
    ['no filter', [], true],
    ['filters turned off, as on a field resolver', [], false],
    ['a catch-all that returns nothing', [calling(() => undefined)], true],
    ['a catch-all that rethrows', [calling(rethrow)], true],
    ['a filter for lock errors that rethrows', [calling(rethrow, LockError)], true],
    ['a filter for lock errors that returns them', [calling((error) => error, LockError)], true],
  ])('as a resolver hides the key with %s', async (_, filters, areApplied) => {
    const providers = filters.map((filter) => global(filter));
    await expect(call('graphql', providers, areApplied)).rejects.toMatchObject({
      status: 409,
      message: BUSY,
    });
  });

  test("as a resolver gets the result of the application's filter", async () => {
    expect(await call('graphql', [global(calling(({ message }) => [message]))])).toEqual([BUSY]);
  });

  test("as a bot's handler throws the lock error to the library, and Nest logs it", async () => {
    await expect(call('telegraf', [])).rejects.toBeInstanceOf(LockTimeoutError);
    expect(log.error).toEqual([expect.stringContaining('"secret" is busy')]);
  });

  test("as a bot's handler gives the lock error to a catch-all, and not to a filter for HttpException", async () => {
    const providers = [global(calling((error) => [error])), global(calling(() => 'http', HttpException))];
    expect(await call('telegraf', providers)).toEqual([expect.any(LockTimeoutError)]);
  });
});

describe.each(['standalone', 'hybrid'])('a %s microservice', (kind) => {
  async function send(providers: Provider[]): Promise<unknown> {
    const port = await freePort();
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port } } as const;
    const module = await compile({ providers });
    if (kind === 'standalone') await closeLater(module.createNestMicroservice(tcp)).listen();
    else {
      const app = closeLater(module.createNestApplication());
      app.connectMicroservice(tcp, { inheritAppConfig: true });
      // Nest has bound the message handlers, so this filter is for the routes only.
      if (providers.length === 0) app.useGlobalFilters(new (calling(() => throwError(() => 'http')))());
      await (await app.init()).startAllMicroservices();
    }
    const client = ClientProxyFactory.create(tcp);
    closeLater({ close: async () => void (await client.close()) });
    return lastValueFrom(client.send('busy', {})).catch((error: unknown) => error);
  }

  test('answers with the usual body, and logs the refusal', async () => {
    expect(await send([])).toMatchObject({ statusCode: 409, message: BUSY });
    expect(log.warn).toEqual([expect.stringContaining('"secret" is busy')]);
  });

  test.each([
    ['static', Scope.DEFAULT],
    ['request', Scope.REQUEST],
  ])('gives the lock error to a catch-all with %s scope', async (_, scope) => {
    const filter = calling(({ name }) => throwError(() => name));
    expect(await send([global(filter, scope)])).toBe('LockTimeoutError');
  });
});
