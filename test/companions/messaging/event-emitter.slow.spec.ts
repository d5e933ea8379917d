import { test } from '@jest/globals';
import { Controller, Injectable, Param, Post } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Locked } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { Work, type Outcome } from '../replica.js';
import { inside, post, rollOut, useRedis } from '../roll-out.js';

interface Order {
  readonly id: string;
}

@Injectable()
class Shipping {
  constructor(private readonly work: Work) {}

  @Locked('order:<order.id>')
  @OnEvent('paid')
  ship(order: Order): Promise<Outcome> {
    return this.work.on(order.id);
  }
}

@Controller('orders')
class Orders {
  constructor(private readonly events: EventEmitter2) {}

  @Post(':id/pay')
  async pay(@Param('id') id: string): Promise<Outcome> {
    const [outcome] = (await this.events.emitAsync('paid', { id })) as [Outcome];
    return outcome;
  }
}

const server = useRedis();

test('locked event listeners survive a rolling deployment', async () => {
  const app = { imports: [EventEmitterModule.forRoot()], controllers: [Orders], providers: [Shipping] };
  await rollOut(
    server.locks,
    () => inside(redis(server.url), app),
    ({ url }) => post(`${url}/orders/7/pay`),
  );
});
