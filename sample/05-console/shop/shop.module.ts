import { Module, type DynamicModule } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestjs-interlock';
import { LockConsoleModule } from 'nestjs-interlock/console';
import { QueueModule } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { Customers } from './customers.service.js';
import { Jobs } from './jobs.service.js';
import { Statements } from './statements.service.js';

export interface ShopOptions {
  readonly name: string;
  readonly prefix: string;
  readonly url: string;
}

@Module({})
export class ShopModule {
  static of({ name, prefix, url }: ShopOptions): DynamicModule {
    return {
      module: ShopModule,
      imports: [
        LockModule.forRoot({
          backend: redis(url),
          prefix,
          identity: name,
          shutdownTimeout: '1s',
        }),
        QueueModule.forRoot({ maxDeliveries: 2, backoff: '1s' }),
        ScheduleModule.forRoot(),
        // No authentication, because the sample listens on loopback only. In a real application, set `guards`.
        LockConsoleModule.forRoot({ title: 'sample shop', open: true, write: true }),
      ],
      providers: [Jobs, Statements, Customers],
    };
  }
}
