/** An application using `typeorm-transactional`, which supports one data source per process. */
import 'reflect-metadata';
import { Controller, Injectable, Param, Post } from '@nestjs/common';
import { DataSource } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  Transactional,
} from 'typeorm-transactional';
import { Locked } from '../../../lib/index.js';
import { serveReplica, serverUrl, Work, type Outcome } from '../replica.js';

@Injectable()
class Accounts {
  constructor(
    private readonly work: Work,
    private readonly database: DataSource,
  ) {}

  /** A read-modify-write that is correct only if the lock outlasts the commit. */
  @Locked('order:<id>')
  @Transactional()
  async pay(id: string): Promise<Outcome> {
    const [account] = await this.database.query<[{ balance: number }]>('SELECT balance FROM account');
    const outcome = await this.work.on(id);
    await this.database.query('UPDATE account SET balance = $1', [account.balance + 1]);
    return outcome;
  }
}

@Controller('orders')
class Orders {
  constructor(private readonly accounts: Accounts) {}

  @Post(':id/pay')
  pay(@Param('id') id: string): Promise<Outcome> {
    return this.accounts.pay(id);
  }
}

initializeTransactionalContext();
const database = addTransactionalDataSource(new DataSource({ type: 'postgres', url: serverUrl }));
await database.initialize();
await serveReplica({
  controllers: [Orders],
  providers: [Accounts, { provide: DataSource, useValue: database }],
});
