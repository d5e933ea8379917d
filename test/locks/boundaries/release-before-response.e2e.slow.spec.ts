/** A serverless platform may suspend the process as soon as it has responded. */
import { describe, expect, test } from '@jest/globals';
import {
  ConflictException,
  Controller,
  Get,
  Param,
  UseInterceptors,
  type CallHandler,
  type NestInterceptor,
} from '@nestjs/common';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { firstValueFrom, from, lastValueFrom, map, of, type Observable } from 'rxjs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Locked, LockModule, memory } from 'nestjs-interlock';
import { closeLater, serve } from '../../support/apps/http-app.js';
import { changed } from '../../support/apps/rig.js';
import { freePort } from '../../support/network/ports.js';

const INTERCEPTORS: Record<string, NestInterceptor[]> = {
  'no interceptor': [],
  'an interceptor': [{ intercept: (_, next: CallHandler<unknown>) => next.handle().pipe(map((one) => one)) }],
  'an interceptor that emits a Promise': [
    { intercept: (_, next: CallHandler<unknown>) => of(lastValueFrom(next.handle())) },
  ],
};

function setUp(interceptors: NestInterceptor[]) {
  const state = { releases: 0 };
  const inner = memory();
  const backend = changed(inner, {
    release: async (grant) => {
      await sleep(50);
      state.releases++;
      return inner.release(grant);
    },
  });

  @Controller()
  @UseInterceptors(...interceptors)
  class Orders {
    @Get('observable')
    observe(): Observable<string> {
      return from(this.order('done'));
    }

    @Get(':result')
    @Locked('order', { holdUntil: 'request' })
    async order(@Param('result') result: string): Promise<string> {
      if (result === 'error') throw new ConflictException();
      return result;
    }

    @MessagePattern('order')
    receive(): Promise<string> {
      return this.order('done');
    }
  }
  return {
    state,
    metadata: { imports: [LockModule.forRoot({ backend })], controllers: [Orders] },
  };
}

describe.each(Object.entries(INTERCEPTORS))("holdUntil: 'request' with %s", (name, interceptors) => {
  test('releases before each HTTP response', async () => {
    const { state, metadata } = setUp(interceptors);
    const http = await serve(metadata);
    const seen = [];
    for (const route of ['done', 'error', 'observable'])
      seen.push([(await http.get(`/${route}`)).status, state.releases]);
    expect(seen).toEqual([
      [200, 1],
      [409, 2],
      [200, 3],
    ]);
  });

  // A microservice would send the Promise itself.
  if (!name.includes('Promise'))
    test('releases before the reply to a message', async () => {
      const { state, metadata } = setUp(interceptors);
      const options = { host: '127.0.0.1', port: await freePort() };
      const module = await Test.createTestingModule(metadata).compile();
      await closeLater(module.createNestMicroservice({ transport: Transport.TCP, options })).listen();
      const client = ClientProxyFactory.create({ transport: Transport.TCP, options });
      closeLater({ close: async () => void (await client.close()) });
      expect([await firstValueFrom(client.send('order', 1)), state.releases]).toEqual(['done', 1]);
    });
});
