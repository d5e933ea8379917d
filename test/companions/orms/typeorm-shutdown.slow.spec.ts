import { expect, jest, test } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import type { Pool } from 'pg';
import { DataSource } from 'typeorm';
import { LockModule, LockService } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { RunningWork } from '../../../lib/core/lease/running-work.js';
import { Gate } from '../../support/gate.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import { useServer } from '../roll-out.js';

const server = useServer(
  () => PostgresServer.start(),
  (url) => postgres(url, { schema: 'public' }),
);

test('a locked transaction commits before TypeORM closes the pool that it shares with the locks', async () => {
  const database = await new DataSource({ type: 'postgres', url: server.url }).initialize();
  class AppModule {
    onApplicationShutdown(): Promise<void> {
      return database.destroy();
    }
  }
  const backend = postgres(Reflect.get(database.driver, 'master') as Pool, { schema: 'public' });
  const root = {
    module: AppModule,
    imports: [
      LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '10s', shutdownTimeout: '30s' }),
    ],
    providers: [{ provide: DataSource, useValue: database }],
  };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  const locks = app.get(LockService);
  const [started, resumed] = [new Gate(), new Gate()];
  const work = locks.using('order', () =>
    database.transaction(async (manager) => {
      started.open();
      await resumed.opened;
      await manager.query('CREATE TABLE account AS SELECT 1 AS balance');
    }),
  );
  await started.opened;
  const wait = jest.spyOn(RunningWork.prototype, 'awaitCurrent');
  const closing = app.close();
  await until(() => wait.mock.calls.length > 0, 'the wait for running work');
  await server.it.query('SELECT 1');
  resumed.open();
  await Promise.all([work, closing]);
  expect(await server.it.query('SELECT balance FROM account')).toEqual([{ balance: 1 }]);
  expect(database.isInitialized).toBe(false);
});
