/**
 * One instance of an application with a console. It logs to stdout, and calls its methods on requests from the test.
 * Arguments: the URL of Redis, and its identity.
 */
import 'reflect-metadata';
import { createInterface } from 'node:readline';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockConsoleModule } from '../../../lib/console/index.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locked, LockModule } from '../../../lib/index.js';
import { Consumes, QueueModule, QueueService, type Message } from '../../../lib/queues/index.js';

const [url = '', identity = ''] = process.argv.slice(2);
const never = new Promise<never>(() => {});
let letTransfersContinue: () => void;
const bothHaveStarted = new Promise<void>((resolve) => {
  letTransfersContinue = resolve;
});

@Injectable()
class Checkout {
  @Locked('inventory:<0>', { wait: Infinity, atMost: '5s' })
  async reserve(sku: string): Promise<void> {
    console.log(`holding inventory:${sku}`);
    await never;
  }

  @Locked('inventory:<0>', { wait: '1s' })
  async pay(_sku: string): Promise<void> {}
}

@Injectable()
class Bank {
  @Locked('account:<0>')
  async transfer(from: string, to: string): Promise<void> {
    await this.lockSecond(from, to);
  }

  @Locked('account:<0>')
  async refund(from: string, to: string): Promise<void> {
    await this.lockSecond(from, to);
  }

  @Locked('account:<0>', { wait: '5m' })
  async credit(_to: string): Promise<void> {}

  private async lockSecond(from: string, to: string): Promise<void> {
    console.log(`holding account:${from}`);
    await bothHaveStarted;
    await this.credit(to);
  }
}

@Injectable()
class Orders {
  @Consumes('orders', { concurrency: 3, visibility: '6s' })
  async ship({ id, data, key, signal }: Message<string>): Promise<void> {
    console.log(`shipping ${data} order of ${key} as ${id}`);
    signal.addEventListener('abort', () => console.log(`aborted ${data} order of ${key}`));
    if (data === 'hanging') await never;
  }
}

@Module({
  imports: [
    LockModule.forRoot({ backend: redis(url), prefix: 'interlock', identity, ttl: '6s' }),
    QueueModule.forRoot(),
    LockConsoleModule.forRoot({ open: true, write: true, by: () => 'anna' }),
  ],
  providers: [Checkout, Bank, Orders],
})
class Shop {}

const app = await NestFactory.create(Shop, { logger: ['warn', 'error'] });
await app.listen(0, '127.0.0.1');
const [checkout, bank] = [app.get(Checkout), app.get(Bank)];
const commands: Readonly<Record<string, (first: string, second: string) => unknown>> = {
  reserve: (sku) => checkout.reserve(sku),
  pay: (sku) => checkout.pay(sku),
  transfer: (from, to) => bank.transfer(from, to),
  refund: (from, to) => bank.refund(from, to),
  order: (key, data) => app.get(QueueService).push('orders', data, { key }),
  continue: () => letTransfersContinue(),
};
console.log(`listening at ${await app.getUrl()}/interlock/`);

for await (const line of createInterface(process.stdin)) {
  const [name = '', first = '', second = ''] = line.split(' ');
  void Promise.resolve(commands[name]?.(first, second)).then(
    () => console.log(`${line}: done`),
    (error: Error) => console.log(`${line}: ${error.name}`),
  );
}
// the test has ended, and some calls never will
process.exit(0);
