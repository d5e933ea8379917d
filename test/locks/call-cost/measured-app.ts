import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locked, LockModule, LockService } from '../../../lib/index.js';
import type { CallName } from './budget.js';
import type { CallCost, CostMeter } from './cost-meter.js';

@Injectable()
class Seats {
  @Locked('seat:<id>')
  async buy(id: number): Promise<number> {
    return id;
  }
}

@Module({ providers: [Seats] })
class Shop {}

/** Measures each call of the budget in a Nest application, always with a new key. */
export async function measureCalls(meter: CostMeter, url: string): Promise<Record<CallName, CallCost>> {
  // a stall of the machine must not fail a call
  const imports = [
    LockModule.forRoot({
      backend: redis(url),
      prefix: 'interlock',
      callTimeout: '20s',
      wait: '20s',
    }),
  ];
  const app = await NestFactory.createApplicationContext(
    { module: Shop, imports },
    { logger: false, abortOnError: false },
  );
  const locks = app.get(LockService);
  const seats = app.get(Seats);
  let id = 0;
  try {
    return {
      '@Locked': await meter.measure(() => seats.buy(id++)),
      'scoped @Locked': await meter.measure(() => locks.scope(() => seats.buy(id++))),
      using: await meter.measure(() => locks.using(`order:${id++}`, async () => id)),
      'first once': await meter.measure(() => locks.once(`event:${id++}`, { within: '1m' }, async () => id)),
    };
  } finally {
    await app.close();
  }
}
