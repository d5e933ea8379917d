/** Handlers that take the response with `@Res()`. */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Body, Controller, HttpCode, Logger, Post, Res, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  OncePerKey,
  OncePerKeyInterceptor,
} from 'nestjs-interlock';
import { faulty } from 'nestjs-interlock/testing';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, PLATFORMS } from '../../support/apps/platforms.js';
import { until } from '../../support/gate.js';

interface Response {
  status(code: number): Response;
  send(body?: string): unknown;
}

const HANG_MS = 20_000;
const options = { within: '1h', onUnavailable: 'skip' } as const;
/** The status with which the handlers respond. */
let status: number;

@Controller()
class Webhooks {
  @Post('decorator')
  @HttpCode(202)
  @OncePerKey('event', options)
  async decorated(@Body() _event: unknown, @Res() response: Response): Promise<void> {
    response.status(status).send('ran');
  }

  @Post('interceptor')
  @HttpCode(202)
  @UseInterceptors(OncePerKeyInterceptor.on('event', options))
  async intercepted(@Res() response: Response): Promise<void> {
    response.status(status).send('ran');
  }

  @Post('passthrough')
  @HttpCode(202)
  @OncePerKey('event', options)
  async passthrough(@Res({ passthrough: true }) response: Response): Promise<string> {
    response.status(status);
    return 'ran';
  }

  @Post('locked')
  @HttpCode(202)
  @Locked('event', { wait: 0, onBusy: 'skip', onUnavailable: 'skip' })
  async locked(@Res() response: Response): Promise<void> {
    response.send('ran');
  }

  @Post('lock-interceptor')
  @HttpCode(202)
  @UseInterceptors(LockInterceptor.on('event', { onUnavailable: 'skip' }))
  async lockIntercepted(@Res() response: Response): Promise<void> {
    response.send('ran');
  }
}

beforeEach(() => void (status = 200));
afterEach(() => void jest.restoreAllMocks());

describe.each(PLATFORMS)('on %s', (platform) => {
  async function start() {
    const backend = faulty(memory());
    const imports = [LockModule.forRoot({ backend, wait: '1m' })];
    const root = { module: class App {}, imports, controllers: [Webhooks] };
    const settings = { logger: false, abortOnError: false, forceCloseConnections: true } as const;
    const app = closeLater(await NestFactory.create(root, await adapterOf(platform), settings));
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    const post = async (path: string, signal = AbortSignal.timeout(HANG_MS)): Promise<[number, string]> => {
      const reply = await fetch(`${url}/${path}`, { method: 'POST', signal });
      return [reply.status, await reply.text()];
    };
    return { backend, post, locks: app.get(LockService) };
  }

  test.each(['decorator', 'interceptor', 'passthrough'])(
    '%s: an error status frees the key, and a duplicate of a success gets an empty response',
    async (path) => {
      const { post } = await start();
      status = 500;
      expect(await post(path)).toEqual([500, 'ran']);
      status = 200;
      expect(await post(path)).toEqual([200, 'ran']);
      expect(await post(path)).toEqual([202, '']);
    },
  );

  test('a call that is skipped in an outage gets an empty response', async () => {
    const { post, backend } = await start();
    backend.plan = () => 'before';
    for (const path of ['decorator', 'interceptor', 'passthrough', 'locked', 'lock-interceptor'])
      expect(await post(path)).toEqual([202, '']);
    backend.plan = [];
  });

  test('a busy call that is skipped without a response is reported', async () => {
    const { post, locks } = await start();
    const warn = jest.spyOn(Logger.prototype, 'warn');
    await using _lease = await locks.acquire('event');
    const client = new AbortController();
    const reply = post('locked', client.signal).catch(() => 'unanswered');
    await until(() => warn.mock.calls.some(([line]) => /Webhooks.locked .*@Res/.test(String(line))));
    client.abort();
    expect(await reply).toBe('unanswered');
  });
});
