/** An application instrumented by Sentry, which wraps listeners and jobs. */
import 'reflect-metadata';
import { Controller, Get, Injectable, Param, Post } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { SentryGlobalFilter, SentryModule } from '@sentry/nestjs/setup';
import { currentLease, Locked, LockUnavailableError, OncePerTick } from '../../../lib/index.js';
import { serveReplica, Work, type Outcome } from '../replica.js';

interface Order {
  readonly id: string;
}

@Injectable()
class Shipping {
  readonly ticks: string[] = [];

  constructor(private readonly work: Work) {}

  @Locked('order:<order.id>')
  @OnEvent('paid')
  ship(order: Order): Promise<Outcome> {
    return this.work.on(order.id);
  }

  @OncePerTick()
  @Cron('* * * * * *')
  count(): void {
    this.ticks.push(currentLease()?.key ?? 'unlocked');
  }
}

@Controller('orders')
class Orders {
  constructor(
    private readonly events: EventEmitter2,
    private readonly shipping: Shipping,
  ) {}

  @Post(':id/pay')
  async pay(@Param('id') id: string): Promise<Outcome> {
    const [outcome] = (await this.events.emitAsync('paid', { id })) as [Outcome];
    return outcome;
  }

  @Get('outage')
  outage(): never {
    throw new LockUnavailableError('unreachable');
  }

  @Get('ticks')
  ticks(): readonly string[] {
    return this.shipping.ticks;
  }
}

await serveReplica({
  imports: [SentryModule.forRoot(), EventEmitterModule.forRoot(), ScheduleModule.forRoot()],
  controllers: [Orders],
  providers: [Shipping, { provide: APP_FILTER, useClass: SentryGlobalFilter }],
});
