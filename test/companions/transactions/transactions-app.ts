/** Opens a transaction outside the lock in three ways. */
import 'reflect-metadata';
import {
  Controller,
  Injectable,
  Module,
  Param,
  Post,
  Req,
  UseInterceptors,
  type NestInterceptor,
} from '@nestjs/common';
import {
  ClsPluginTransactional,
  Transactional as ClsTransactional,
  TransactionHost,
} from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { ClsModule } from 'nestjs-cls';
import { lastValueFrom, of } from 'rxjs';
import { DataSource, type EntityManager } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  Transactional,
} from 'typeorm-transactional';
import { Locked } from '../../../lib/index.js';
import { serveReplica, serverUrl } from '../replica.js';

initializeTransactionalContext();
const patched = await addTransactionalDataSource(
  new DataSource({ type: 'postgres', url: serverUrl }),
).initialize();
const database = await new DataSource({ type: 'postgres', url: serverUrl }).initialize();

@Module({ providers: [{ provide: DataSource, useValue: database }], exports: [DataSource] })
class DatabaseModule {}

const inTransaction: NestInterceptor = {
  intercept: (context, next) =>
    database.transaction(async (manager) => {
      Object.assign(context.switchToHttp().getRequest<object>(), { manager });
      return of(await lastValueFrom(next.handle()));
    }),
};

@Injectable()
class Stock {
  @Locked('stock', { wait: '60s', holdUntil: 'request' })
  async add(manager: EntityManager, outcome: string): Promise<void> {
    const [{ n }] = await manager.query<[{ n: number }]>('SELECT n FROM stock');
    await manager.query('UPDATE stock SET n = $1', [n + 1]);
    if (outcome === 'rollback') throw new Error('planned rollback');
  }
}

@Controller()
class Api {
  constructor(
    private readonly stock: Stock,
    private readonly host: TransactionHost<TransactionalAdapterTypeOrm>,
  ) {}

  @Post('interceptor/:outcome')
  @UseInterceptors(inTransaction)
  interceptor(
    @Param('outcome') outcome: string,
    @Req() { manager }: { manager: EntityManager },
  ): Promise<void> {
    return this.stock.add(manager, outcome);
  }

  @Post('typeorm-transactional/:outcome')
  @Transactional()
  typeorm(@Param('outcome') outcome: string): Promise<void> {
    return this.stock.add(patched.manager, outcome);
  }

  @Post('nestjs-cls/:outcome')
  @ClsTransactional()
  cls(@Param('outcome') outcome: string): Promise<void> {
    return this.stock.add(this.host.tx, outcome);
  }
}

const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
await serveReplica({
  imports: [
    ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ imports: [DatabaseModule], adapter })] }),
  ],
  controllers: [Api],
  providers: [Stock],
});
