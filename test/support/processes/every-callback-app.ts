/** An application in which each kind of callback can be in progress at once. */
import 'reflect-metadata';
import { Module, type INestApplicationContext, type LoggerService } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { redis } from '../../../lib/backends/redis/index.js';
import {
  LeaderOnly,
  Locked,
  LockModule,
  LockService,
  OnDeposed,
  OnElected,
  Sharded,
  type Shard,
} from '../../../lib/index.js';
import { LatchModule } from '../../../lib/latches/index.js';
import { Consumes, QueueModule, type Message } from '../../../lib/queues/index.js';
import { OnSignal, SignalModule } from '../../../lib/signals/index.js';

/** The lease of every feature. */
const TTL = '2s';

export class Callbacks {
  /** The body of every callback. */
  work: (what: string) => unknown = () => undefined;

  @Locked('order', { wait: '1m' })
  async locked(): Promise<unknown> {
    return this.work('locked');
  }

  @OnElected()
  elected(): unknown {
    return this.work('elected');
  }

  @OnDeposed()
  deposed(): unknown {
    return this.work('deposed');
  }

  @LeaderOnly()
  async leading(): Promise<unknown> {
    return this.work('leading');
  }

  @Sharded({ group: 'rows', shards: 2, ttl: TTL })
  async sharded(shards: readonly Shard[]): Promise<unknown> {
    return this.work(`sharded ${shards.length}`);
  }

  @Consumes('mail')
  consume({ deliveries }: Message): unknown {
    return this.work(`delivery ${deliveries}`);
  }

  @OnSignal('changed')
  signalled(): unknown {
    return this.work('signalled');
  }
}

/** Runs the work as the load of a single flight whose cache stays empty. */
export function load(app: INestApplicationContext): Promise<unknown> {
  const options = { cached: () => undefined, ttl: TTL, wait: '1m' };
  return app.get(LockService).singleFlight('price', options, () => app.get(Callbacks).work('load'));
}

export function startApplication(
  url: string,
  work: Callbacks['work'],
  logger: LoggerService | false,
): Promise<INestApplicationContext> {
  @Module({
    imports: [
      LockModule.forRoot({
        backend: redis(url),
        prefix: 'interlock',
        ttl: TTL,
        leadership: { ttl: TTL },
      }),
      QueueModule.forRoot({ visibility: TTL, maxDeliveries: 2 }),
      SignalModule.forRoot(),
      LatchModule.forRoot(),
    ],
    providers: [{ provide: Callbacks, useValue: Object.assign(new Callbacks(), { work }) }],
  })
  class AppModule {}
  return NestFactory.createApplicationContext(AppModule, { logger, abortOnError: false });
}
