import { afterEach, describe, expect, jest, test } from '@jest/globals';
import {
  Controller,
  ForbiddenException,
  Get,
  HttpException,
  Logger,
  Param,
  Res,
  UseFilters,
} from '@nestjs/common';
import { APP_FILTER, ExternalContextCreator, HttpAdapterHost } from '@nestjs/core';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host.js';
import { EMPTY, lastValueFrom } from 'rxjs';
import {
  LockConfigurationError,
  LockError,
  LockExceptionFilter,
  LockKeyError,
  LockLostError,
  LockModule,
  LockTimeoutError,
  LockUnavailableError,
  NotLeaderError,
} from 'nestjs-interlock';
import { failureOf, guardedApp } from '../../support/apps/guarded-app.js';
import { serve, type HttpApp } from '../../support/apps/http-app.js';

const SECRET = 'order:of-somebody-else on redis.internal';
const details = { key: SECRET };
const holding = {
  holder: 'web-1',
  holderDetails: { site: 'Checkout.pay', heldMs: 3_000, renews: true, waitsFor: ['user:ann'] },
  deadlock: [SECRET, 'user:ann'],
};

/** As a second copy of the package, loaded as CommonJS beside the ES module, would throw it. */
function foreign(...lineage: string[]): Error {
  const error = new Error(SECRET);
  error.name = lineage[0] ?? 'Error';
  Object.defineProperty(error, Symbol.for('nestjs-interlock.error.lineage'), { value: lineage });
  return error;
}

const ERRORS: Readonly<Record<string, () => Error>> = {
  timeout: () => new LockTimeoutError(SECRET, { ...details, ...holding, waitedMs: 5 }),
  unavailable: () => new LockUnavailableError(SECRET, details),
  lost: () => new LockLostError(SECRET, { ...details, reason: 'gone', fence: 7n }),
  leader: () => new NotLeaderError(SECRET, { group: 'reports' }),
  key: () => new LockKeyError(SECRET, details),
  configuration: () => new LockConfigurationError(SECRET),
  other: () => new LockError(SECRET),
  'foreign-timeout': () => foreign('LockTimeoutError', 'LockError'),
  'foreign-unavailable': () => foreign('LockUnavailableError', 'LockError'),
  'foreign-key': () => foreign('LockKeyError', 'LockError'),
  'foreign-nothing': () => foreign('SomethingError'),
  forbidden: () => new ForbiddenException('not you'),
  plain: () => new Error('of the program'),
};

interface Response {
  write(text: string): void;
}

@Controller()
class Failing {
  @Get('after-headers')
  afterHeaders(@Res() response: Response): never {
    response.write('part one');
    throw new LockLostError(SECRET, { ...details, reason: 'gone', fence: 7n });
  }

  @Get(':what')
  fail(@Param('what') what: string): never {
    throw ERRORS[what]?.() ?? new Error(`no such error: ${what}`);
  }
}

const WAYS: readonly [string, () => Promise<HttpApp>][] = [
  [
    'as APP_FILTER',
    () =>
      serve({
        imports: [LockModule.forRoot()],
        controllers: [Failing],
        providers: [{ provide: APP_FILTER, useClass: LockExceptionFilter }],
      }),
  ],
  [
    'by useGlobalFilters',
    () =>
      serve({ imports: [LockModule.forRoot()], controllers: [Failing] }, (app) =>
        app.useGlobalFilters(new LockExceptionFilter(app.get(HttpAdapterHost))),
      ),
  ],
];

const BUSY = 'This is in use right now; try again.';
const SOON = 'This cannot be done right now; try again soon.';
const INTERNAL = 'Internal server error';

/** Errors of a release without codes have none. */
const CODES: Readonly<Record<string, string>> = {
  timeout: 'LOCK_TIMEOUT',
  unavailable: 'LOCK_UNAVAILABLE',
  lost: 'LOCK_LOST',
  leader: 'NOT_LEADER',
  key: 'LOCK_KEY_INVALID',
  configuration: 'LOCK_CONFIGURATION',
  other: 'LOCK_ERROR',
};

const logged: unknown[] = [];
afterEach(() => {
  jest.restoreAllMocks();
  logged.length = 0;
});

function watchErrors(): void {
  jest.spyOn(Logger.prototype, 'error').mockImplementation((message: unknown) => void logged.push(message));
}

describe.each(WAYS)('the filter %s', (_, start) => {
  test.each([
    ['timeout', 409, 'LockTimeoutError', BUSY, null],
    ['unavailable', 503, 'LockUnavailableError', SOON, '1'],
    ['lost', 503, 'LockLostError', SOON, '1'],
    ['leader', 503, 'NotLeaderError', SOON, '1'],
    ['key', 500, 'LockKeyError', INTERNAL, null],
    ['configuration', 500, 'LockConfigurationError', INTERNAL, null],
    ['other', 500, 'LockError', INTERNAL, null],
    ['foreign-timeout', 409, 'LockTimeoutError', BUSY, null],
    ['foreign-unavailable', 503, 'LockUnavailableError', SOON, '1'],
    ['foreign-key', 500, 'LockKeyError', INTERNAL, null],
  ])(
    'maps %s to %i without exposing keys or servers',
    async (what, statusCode, error, message, retryAfter) => {
      watchErrors();
      const reply = await (await start()).get(`/${what}`);
      expect(reply.body).toEqual({ statusCode, error, code: CODES[what], message });
      expect(reply.status).toBe(statusCode);
      expect(reply.headers.get('retry-after')).toBe(retryAfter);
      expect(reply.headers.get('content-type')).toContain('application/json');
    },
  );

  test.each([
    ['forbidden', { statusCode: 403, message: 'not you', error: 'Forbidden' }],
    ['plain', { statusCode: 500, message: INTERNAL }],
    ['foreign-nothing', { statusCode: 500, message: INTERNAL }],
  ])('leaves %s to Nest', async (what, body) => {
    watchErrors();
    const reply = await (await start()).get(`/${what}`);
    expect(reply.body).toEqual(body);
  });

  test('ends a response whose headers are already sent', async () => {
    watchErrors();
    const reply = await (await start()).get('/after-headers');
    expect(reply).toMatchObject({ status: 200, body: 'part one' });
    expect(logged).toEqual([]);
  });

  test('logs programming errors but not retryable ones', async () => {
    watchErrors();
    const { get } = await start();
    for (const what of ['timeout', 'unavailable', 'lost', 'leader']) await get(`/${what}`);
    expect(logged).toEqual([]);
    await get('/key');
    expect(logged).toEqual([SECRET]);
  });
});

test('a subclass can customize the response', async () => {
  class Teapot extends LockExceptionFilter {
    protected override refusalOf(error: LockError) {
      return { ...super.refusalOf(error), statusCode: 418, retryAfterSeconds: 30 };
    }
  }
  const { get } = await serve({ controllers: [Failing] }, (app) =>
    app.useGlobalFilters(new Teapot(app.get(HttpAdapterHost))),
  );
  const reply = await get('/timeout');
  expect(reply).toMatchObject({ status: 418, body: { statusCode: 418, error: 'LockTimeoutError' } });
  expect(reply.headers.get('retry-after')).toBe('30');
});

test.each(['rpc', 'ws'] as const)('names the holder in the log, but not to a client of %s', async (type) => {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  const sent: unknown[] = [];
  const host = new ExecutionContextHost([{ emit: (_event: string, data: unknown) => sent.push(data) }]);
  host.setType(type);
  const error = new LockTimeoutError(SECRET, { ...details, ...holding, waitedMs: 5 });
  const response = new LockExceptionFilter(new HttpAdapterHost()).catch(error, host);
  await lastValueFrom(response ?? EMPTY, { defaultValue: undefined }).catch((body: unknown) =>
    sent.push(body),
  );
  expect(sent).toEqual([{ statusCode: 409, error: 'LockTimeoutError', code: 'LOCK_TIMEOUT', message: BUSY }]);
  expect(warn.mock.calls[0]?.[0]).toMatch(/Holder: Checkout.pay on web-1 .* waiting for "user:ann"/);
});

test('throws an HttpException in other contexts, such as GraphQL', async () => {
  class Resolver {
    @UseFilters(LockExceptionFilter)
    async seat(): Promise<string> {
      throw ERRORS['timeout']?.() ?? new Error('no such error');
    }
  }
  const { app } = await guardedApp({ providers: [Resolver] });
  const resolver = app.get(Resolver);
  const call = app
    .get(ExternalContextCreator)
    .create(
      resolver,
      resolver.seat,
      'seat',
      undefined,
      undefined,
      undefined,
      undefined,
      undefined,
      'graphql',
    );
  const error = await failureOf(call() as Promise<unknown>);
  expect(error).toBeInstanceOf(HttpException);
  expect((error as HttpException).getResponse()).toEqual({
    statusCode: 409,
    error: 'LockTimeoutError',
    code: 'LOCK_TIMEOUT',
    message: BUSY,
  });
  expect(error).toMatchObject({ message: BUSY, cause: { name: 'LockTimeoutError' } });
});
