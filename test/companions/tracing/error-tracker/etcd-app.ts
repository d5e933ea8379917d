/** A leader on etcd with a recorded job. It prints its address once it leads. */
import 'reflect-metadata';
import { Controller, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { etcd } from '../../../../lib/backends/etcd/index.js';
import { JobService, LeaderService, Locked, LockModule } from '../../../../lib/index.js';

@Controller()
class Orders {
  @Post('pay')
  @Locked('order:7')
  async pay(): Promise<void> {}
}

const backend = etcd(process.argv[2] ?? '');
const locks = LockModule.forRoot({ backend, prefix: `p${process.pid}`, callTimeout: '10s' });
const root = { module: class Shop {}, imports: [locks, ScheduleModule.forRoot()], controllers: [Orders] };
const app = await NestFactory.create(root, { logger: false, abortOnError: false });
await app.listen(0, '127.0.0.1');
await app.get(JobService).register('sync', { cron: '* * * * * *' }, () => undefined);
await app.get(LeaderService).waitForLeadership();
process.stdout.write(`${await app.getUrl()}\n`);
