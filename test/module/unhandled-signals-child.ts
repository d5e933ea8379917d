/** A leader without shutdown hooks, whose job runs until it reads a line. The argument names its other listeners. */
import 'reflect-metadata';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Post, SetMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule, Timeout } from '@nestjs/schedule';
import { redis } from '../../lib/backends/redis/index.js';
import { LeaderOnly, LeaderService, Locked, LockModule, LockService } from '../../lib/index.js';

const [, , url = '', variant = ''] = process.argv;
const input = createInterface(process.stdin);

@Controller()
class Work {
  @Timeout(0)
  @LeaderOnly()
  async job(): Promise<void> {
    console.log('job started');
    await once(input, 'line');
    // The workers of other libraries go on during the drain.
    console.log(await locks.using('order', () => 'job finished'));
  }

  @LeaderOnly('other')
  async unscheduled(): Promise<void> {}

  @Cron('0 0 1 1 *')
  @Locked('yearly')
  async scheduled(): Promise<void> {}

  @SetMetadata('PG_BOSS_JOB_METADATA', {})
  async consume(method: 'scheduled' | 'unscheduled'): Promise<void> {
    await this[method]();
  }

  @Post()
  async request(): Promise<void> {
    console.log('request started');
    await once(input, 'line');
    await new Promise((resolve) => {
      setTimeout(resolve, 300);
    });
  }

  onModuleDestroy(): void {
    console.log('hook');
  }
}

function exitAfterTurn(): void {
  setTimeout(() => process.exit(7), 100);
}

/** Acts only as the last listener, as `signal-exit` does. */
function raiseIfAlone(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) === 1) process.off(signal, raiseIfAlone).kill(process.pid, signal);
}

/** The worker of another library would complete its job if its call returned. Any other caller must go on. */
async function callAsWorker(): Promise<void> {
  const leaders = app.get(LeaderService);
  while (leaders.isLeader('other')) await sleep(10);
  for (const call of [work.consume('scheduled'), work.consume('unscheduled')])
    void call.then(() => console.log('returned'));
  await work.unscheduled();
  await sleep(100);
  console.log('closed');
}

if (variant === 'earlier') process.once('SIGTERM', exitAfterTurn);
if (variant === 'counting') process.on('SIGTERM', raiseIfAlone);
const imports = [
  LockModule.forRoot({ prefix: 'shop', shutdownTimeout: '5m', backend: redis(url) }),
  ScheduleModule.forRoot(),
];
class AppModule {
  readonly name = 'app';
}
const app = await NestFactory.create({ module: AppModule, imports, controllers: [Work] }, { logger: false });
const locks = app.get(LockService);
await app.listen(0, '127.0.0.1');
if (variant === 'later') process.prependOnceListener('SIGTERM', exitAfterTurn);
if (variant === 'hooks') app.enableShutdownHooks();
if (variant === 'emitted') process.emit('SIGTERM', 'SIGTERM');
const server = app.getHttpServer() as { listening: boolean };
const work = app.get(Work);
if (variant === 'worker') await work.unscheduled();
const watch = setInterval(() => {
  if (server.listening) return;
  clearInterval(watch);
  if (variant === 'during') process.on('SIGTERM', exitAfterTurn);
  if (variant === 'worker') void callAsWorker();
  else console.log('closed');
}, 10);
console.log(await app.getUrl());
