/** A Nest application whose routes call a service method with a lock decorator. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DECORATORS, type DecoratorName } from '../libraries/decorators.js';
import { serverUrl } from './instances.js';

const BUSY_KEYS = 4;
const BUSY_WORK_MS = 2;
/** About as many as a query through an ORM has. */
const AWAITS = 100;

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
  const { Controller, Get, Inject, Injectable, Module } = await import('@nestjs/common');
  const { NestFactory } = await import('@nestjs/core');
  const { imports, decorator: Lock, injected } = await DECORATORS[name](serverUrl());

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

    @Get('unlocked')
    async unlocked(): Promise<object> {
      served++;
      for (let step = 0; step < AWAITS; step++) await (async () => step)();
      return {};
    }
  }

  if (injected) Inject(injected)(Shop.prototype, 'injected');

  @Module({ imports, controllers: [Shop], providers: [Seats] })
  class App {}

  const app = await NestFactory.create(App, { logger: ['error'] });
  await app.listen(0, '127.0.0.1');
  // An async storage slows down other code only after its first use.
  await app.get(Seats).buy('first', 0);
  return app.getUrl();
}
