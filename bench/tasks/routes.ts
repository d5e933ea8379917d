/** A Nest application whose routes call a service method with a lock decorator. */
import type { Server } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NestInterceptor } from '@nestjs/common';
import { DECORATORS, type DecoratorName } from '../libraries/decorators.js';
import { serverUrl } from './instances.js';

const BUSY_KEYS = 4;
const BUSY_WORK_MS = 2;
/** Under Valgrind, the default of 5 s would close connections between two samples. */
const KEEP_ALIVE_MS = 600_000;

let address: Promise<string> | undefined;
let served = 0;

/** Starts the application, once, and returns its URL and its totals so far. */
export async function serveRoutes(
  name: DecoratorName,
): Promise<{ url: string; served: number; cpuUs: number }> {
  const url = await (address ??= listen(name));
  const { user, system } = process.cpuUsage();
  return { url, served, cpuUs: user + system };
}

async function listen(name: DecoratorName): Promise<string> {
  const { Controller, Get, Inject, Injectable, Module, UseInterceptors } = await import('@nestjs/common');
  const { NestFactory } = await import('@nestjs/core');
  const rxjs = await import('rxjs');
  const { imports, decorator: Lock, injected } = await DECORATORS[name](serverUrl());

  const envelope: NestInterceptor = {
    intercept: (_context, next) => next.handle().pipe(rxjs.map((data: unknown) => ({ data }))),
  };

  @Injectable()
  class Seats {
    @Lock
    async buy(id: string, workMs: number): Promise<object> {
      if (workMs > 0) await sleep(workMs);
      return { id };
    }
  }

  @Controller()
  class Shop {
    constructor(private readonly seats: Seats) {}

    @Get('free')
    free(): Promise<object> {
      return this.seats.buy(`s${served++}`, 0);
    }

    @Get('busy')
    busy(): Promise<object> {
      served++;
      return this.seats.buy(`b${Math.floor(Math.random() * BUSY_KEYS)}`, BUSY_WORK_MS);
    }

    @Get('plain')
    async plain(): Promise<object> {
      return {};
    }

    @Get('intercepted')
    @UseInterceptors(envelope)
    async intercepted(): Promise<object> {
      return {};
    }
  }

  if (injected) Inject(injected)(Shop.prototype, 'injected');

  @Module({ imports, controllers: [Shop], providers: [Seats] })
  class App {}

  const app = await NestFactory.create(App, { logger: ['error'] });
  (app.getHttpServer() as Server).keepAliveTimeout = KEEP_ALIVE_MS;
  await app.listen(0, '127.0.0.1');
  // An async storage slows down other code only after its first use.
  await app.get(Seats).buy('first', 0);
  return app.getUrl();
}
