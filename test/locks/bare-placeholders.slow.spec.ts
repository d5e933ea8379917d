/** Placeholders such as `<id>` in the key of an interceptor. */
import { describe, expect, test } from '@jest/globals';
import {
  Controller,
  Post,
  UseGuards,
  UseInterceptors,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { catchError, of } from 'rxjs';
import { currentLease, LockInterceptor, LockModule, OncePerKeyInterceptor } from 'nestjs-interlock';
import { closeLater } from '../support/apps/http-app.js';
import { adapterOf } from '../support/apps/platforms.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { until } from '../support/until.js';
import { GATEWAY, serveHandler } from './once/transports.js';

declare const NEST_MAJOR: number;

const log = recordLog();
const showErrors: NestInterceptor = {
  intercept: (_, next) => next.handle().pipe(catchError((error) => of(String(error)))),
};

interface Platform {
  readonly name: string;
  /** The options of its adapter. */
  readonly fastify?: object;
  readonly isNode?: true;
  readonly middleware?: (request: object) => unknown;
  /** The fields that a guard sets on the request. */
  readonly fields?: object;
}

/** Numbers the requests, as pino-http does. */
function pinoHttp() {
  let count = 0;
  return (request: object): unknown => Object.assign(request, { id: ++count });
}

/** Returns a function that posts to a path, and resolves with the locked key or the error. */
async function serve(
  { fastify, isNode, middleware, fields }: Platform,
  route: string,
  key: string,
  isOnce = false,
) {
  const interceptor = isOnce
    ? OncePerKeyInterceptor.on(key, { within: '1h', onDuplicate: () => 'duplicate' })
    : LockInterceptor.on(key);
  @Controller()
  class Seats {
    @Post(route)
    @UseGuards({
      canActivate: (context: ExecutionContext) =>
        Boolean(Object.assign(context.getArgByIndex<object>(0), fields)),
    })
    @UseInterceptors(showErrors, interceptor)
    async buy(): Promise<unknown> {
      return isOnce ? 'ran' : currentLease()?.key;
    }
  }
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({})],
    controllers: [Seats],
  }).compile();
  const options = { logger: false, forceCloseConnections: true } as const;
  const app = fastify
    ? module.createNestApplication(
        new (await import('@nestjs/platform-fastify')).FastifyAdapter(fastify),
        options,
      )
    : module.createNestApplication(await adapterOf(isNode ? 'Node' : 'Express'), options);
  if (middleware) app.use((request: object, _: unknown, next: () => void) => (middleware(request), next()));
  await closeLater(app).listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return async (path: string) =>
    (await fetch(`${url}/${path}`, { method: 'POST', headers: { 'x-id': 'req-1' } })).text();
}

/** To save time, Fastify runs only on the newest Nest. */
const available = <T extends Platform>(platforms: T[]): T[] =>
  platforms.filter(({ fastify, isNode }) => (!fastify && !isNode) || NEST_MAJOR >= 12);

describe.each(
  available<Platform>([
    { name: 'Express' },
    { name: 'Express with pino-http', middleware: pinoHttp() },
    { name: 'Express with a guard that sets request.id', fields: { id: 'ada' } },
    { name: 'Node', isNode: true },
    { name: 'Node with pino-http', isNode: true, middleware: pinoHttp() },
    { name: 'Fastify', fastify: {} },
    { name: 'Fastify with pino-http', fastify: {}, middleware: pinoHttp() },
    { name: 'Fastify with an ID from a header', fastify: { requestIdHeader: 'x-id' } },
  ]),
)('on $name', (platform) => {
  test('bare names read the route parameters', async () => {
    const post = await serve(platform, ':row/:id', 'seat:<row>:<id>');
    expect([await post('a/12'), log.warn]).toEqual(['seat:a:12', []]);
  });

  test('once-per-key work is done per route parameter', async () => {
    const post = await serve(platform, ':id', 'event:<id>', true);
    expect([await post('7'), await post('7'), await post('8')]).toEqual(['ran', 'duplicate', 'ran']);
  });

  test('<id> without such a parameter fails, and suggests the body', async () => {
    const post = await serve(platform, 'buy', 'seat:<id>');
    expect(await post('buy')).toMatch(/^LockKeyError: .* write <body.id>/);
  });
});

test.each([
  ["a guard's field", 'tenant'],
  ['a field of every request', 'query'],
])('a route parameter that differs from %s fails the call', async (_name, name) => {
  const post = await serve({ name: 'Express', fields: { tenant: 'ours' } }, `:${name}`, `<${name}>`);
  expect(await post('theirs')).toMatch(
    new RegExp(`^LockKeyError: <${name}> in the key of Seats.buy is ambiguous.* Write <params.${name}>`),
  );
  expect(log.warn).not.toContainEqual(expect.stringContaining('refused a request'));
});

test.each([
  ['equals the route parameter', ':tenant', 7],
  ['hides no route parameter', ':other', 8],
])("a guard's field that %s is the key", async (_name, route, tenant) => {
  const post = await serve({ name: 'Express', fields: { tenant } }, route, '<tenant>');
  expect([await post('7'), log.warn]).toEqual([String(tenant), []]);
});

test('startup reports a route parameter that a field of every request hides', async () => {
  await serve({ name: 'Express' }, ':host', 'site:<host>');
  expect(log.warn).toEqual([expect.stringContaining('write <params.host>')]);
});

test.each([
  [{ id: 12 }, [expect.stringContaining('Write <data.id>')]],
  [{ seat: 12 }, []],
])("a socket's <id> is reported only if the message has one too: %j", async (data, warnings) => {
  const canActivate = (context: ExecutionContext): boolean => {
    const args = context.getArgs<[object, object]>();
    Object.assign(args[0], { id: 'socket' });
    args[1] = data;
    return true;
  };
  const keys: unknown[] = [];
  const decorators = [UseGuards({ canActivate }), UseInterceptors(LockInterceptor.on('<id>'))];
  const { client } = await serveHandler(
    GATEWAY,
    { run: () => void keys.push(currentLease()?.key) },
    decorators,
  );
  await client.send();
  await until(() => keys.length > 0, 'the call');
  expect([keys, log.warn]).toEqual([['socket'], warnings]);
});
