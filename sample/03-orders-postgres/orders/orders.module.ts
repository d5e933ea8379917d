import { Module, type DynamicModule } from '@nestjs/common';
import { LockModule } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import type { Pool } from 'pg';
import { OrdersService } from './orders.service.js';
import { POOL, REPLICA, SCHEMA } from './orders.tokens.js';

/** One replica. The lock backend reuses the application's connection pool. */
@Module({})
export class OrdersModule {
  static of(replica: string, pool: Pool): DynamicModule {
    return {
      module: OrdersModule,
      imports: [
        LockModule.forRoot({
          identity: replica,
          backend: postgres(pool, { schema: SCHEMA }),
          prefix: 'orders',
        }),
      ],
      providers: [OrdersService, { provide: POOL, useValue: pool }, { provide: REPLICA, useValue: replica }],
    };
  }
}
