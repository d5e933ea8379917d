import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { median } from '../meters/stats.js';
import { spreadColumns, mediansOf } from './columns.js';
import type { Scenario, Entry } from './scenario.js';

@Injectable()
class Seats {
  private sold = 0;

  constructor(private readonly locks: LockService) {}

  @Locked('seat:<seatId>')
  byDecorator(seatId: string): Promise<number> {
    return this.sell(seatId);
  }

  byUsing(seatId: string): Promise<number> {
    return this.locks.using(`seat:${seatId}`, () => this.sell(seatId));
  }

  private sell(_seatId: string): Promise<number> {
    return Promise.resolve(++this.sold);
  }
}

@Module({ imports: [LockModule.forRoot()], providers: [Seats] })
class Shop {}

export const decorator: Scenario = {
  name: 'decorator',
  title: 'A locked method, on the memory backend',
  samples: 2,
  columns: spreadColumns('µs/call', 2),
  targets: [
    {
      title: '@Locked beyond using, µs a call',
      digits: 2,
      figure(results) {
        const using = mediansOf('using', results);
        return median(mediansOf('@Locked', results).map((us, turn) => us - (using[turn] ?? NaN)));
      },
      side: 'at most',
      limit: 10,
    },
  ],
  entries: [
    entry('using', (seats, id) => seats.byUsing(id)),
    entry('@Locked', (seats, id) => seats.byDecorator(id)),
  ],
};

function entry(name: string, call: (seats: Seats, id: string) => Promise<number>): Entry {
  return {
    name,
    async measure(rig) {
      const app = await NestFactory.createApplicationContext(Shop, { logger: false });
      const seats = app.get(Seats);
      const times = rig.size(20_000);
      // JIT warm-up
      await callOften(seats, call, times);
      const startedAt = performance.now();
      await callOften(seats, call, times);
      const tookMs = performance.now() - startedAt;
      await app.close();
      return { values: [(tookMs * 1000) / times], calls: 0, acquisitions: times };
    },
  };
}

async function callOften(
  seats: Seats,
  call: (seats: Seats, id: string) => Promise<number>,
  times: number,
): Promise<void> {
  for (let time = 0; time < times; time++) await call(seats, `A${time}`);
}
