import type { ServerResponse } from 'node:http';
import { describe, expect, test } from '@jest/globals';
import { Catch, Module, type ExceptionFilter, type MiddlewareConsumer, type Type } from '@nestjs/common';
import { APP_FILTER, BaseExceptionFilter } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import {
  DelegatingLockExceptionFilter,
  LockExceptionFilter,
  LockModule,
  LockUnavailableError,
} from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf, NODE_PLATFORM } from '../../support/apps/platforms.js';

@Catch()
class Replies extends BaseExceptionFilter {}

@Catch()
class Returns implements ExceptionFilter {
  catch(exception: unknown): unknown {
    return exception;
  }
}

describe.each(['Express', 'Fastify', ...NODE_PLATFORM] as const)(
  'a lock error in a middleware of %s',
  (platform) => {
    async function respond(
      filters: Type[],
      before?: (response: ServerResponse) => unknown,
    ): Promise<Response> {
      const middleware = (_: unknown, response: ServerResponse): never => {
        before?.(response);
        throw new LockUnavailableError('unreachable');
      };
      @Module({
        imports: [LockModule.forRoot()],
        providers: filters.map((useClass) => ({ provide: APP_FILTER, useClass })),
      })
      class App {
        configure(consumer: MiddlewareConsumer): void {
          consumer.apply(middleware).forRoutes('seats');
        }
      }
      const module = await Test.createTestingModule({ imports: [App] }).compile();
      const app = closeLater(module.createNestApplication(await adapterOf(platform)));
      await app.listen(0, '127.0.0.1');
      return fetch(`${await app.getUrl()}/seats`, { signal: AbortSignal.timeout(30_000) });
    }

    test.each([
      ['LockExceptionFilter', [LockExceptionFilter]],
      ['a delegate that replies', [Replies, DelegatingLockExceptionFilter]],
      ['a delegate that returns it', [Returns, DelegatingLockExceptionFilter]],
    ])('gets 503 and Retry-After from %s', async (_, filters) => {
      const response = await respond(filters);
      expect([response.status, response.headers.get('retry-after')]).toEqual([503, '1']);
      expect(await response.json()).toMatchObject({ error: 'LockUnavailableError' });
    });

    test('ends a response that has started', async () => {
      const response = await respond([LockExceptionFilter], (started) => started.write('begun'));
      expect([response.status, await response.text()]).toEqual([200, 'begun']);
    });
  },
);
