/** Which calls of a scheduled method count as those of a route or resolver. */
import { expect, it } from '@jest/globals';
import { Controller, Injectable, Post } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobService, LockModule, OncePerTick } from 'nestjs-interlock';
import { currentRoute } from '../../lib/nest/handlers/route-calls.js';
import { serve, type HttpApp } from '../support/apps/http-app.js';

const MANY_REQUESTS = 1_001;

@Injectable()
class Reports {
  @Cron('0 1 1 1 *')
  @OncePerTick()
  async send(): Promise<string> {
    return 'sent';
  }
}

@Controller()
class Admin {
  late: Promise<unknown> | undefined;

  constructor(private readonly reports: Reports) {}

  @Post()
  async send(): Promise<unknown> {
    this.late = new Promise(setImmediate).then(() => new Promise(setImmediate)).then(() => currentRoute());
    return this.reports.send();
  }

  isMarked(): boolean {
    return currentRoute() !== undefined;
  }
}

@Controller()
class Shop {
  constructor(readonly jobs: JobService) {}

  isMarked(): boolean {
    return currentRoute() !== undefined;
  }
}

function start(): Promise<HttpApp> {
  const imports = [LockModule.forRoot(), ScheduleModule.forRoot()];
  return serve({ imports, controllers: [Admin, Shop], providers: [Reports] });
}

/** Wraps a method as `@nestjs/graphql` and other transports do. */
function handlerOf({ app }: HttpApp, instance: object, name: string, type: string): () => Promise<unknown> {
  const method = Reflect.get(instance, name) as () => unknown;
  const none = undefined;
  return app.get(ExternalContextCreator).create(instance, method, name, none, none, none, none, none, type);
}

it('a route and a resolver run the job, but a message handler, which every instance may get, does not', async () => {
  const http = await start();
  const admin = http.app.get(Admin);
  expect((await http.post('/')).body).toBe('sent');
  expect(await handlerOf(http, admin, 'send', 'graphql')()).toBe('sent');
  expect(await handlerOf(http, admin, 'send', 'rpc')()).toBeUndefined();
});

it('work that outlasts its route is no longer part of it', async () => {
  const { app, post } = await start();
  await post('/');
  expect(await app.get(Admin).late).toMatchObject({ isOpen: false });
});

it.each([
  ['stays marked if it depends on a job', Admin, true],
  ['is no longer marked if it does not', Shop, false],
])('a busy handler %s', async (_name, type, isMarked) => {
  const http = await start();
  const handler = handlerOf(http, http.app.get<object>(type), 'isMarked', 'graphql');
  for (let count = 0; count < MANY_REQUESTS; count++) await handler();
  expect(await handler()).toBe(isMarked);
});
