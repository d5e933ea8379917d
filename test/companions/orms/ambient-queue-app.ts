/** Pushes with `transaction: true` under a library's `@Transactional`, and prints the delivered messages and the errors. */
import 'reflect-metadata';
import { AsyncResource } from 'node:async_hooks';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { LockModule } from '../../../lib/index.js';
import { QueueModule, QueueService } from '../../../lib/queues/index.js';
import { libraries } from '../strict-libraries.js';

const [url = '', name = ''] = process.argv.slice(2);
const library = await libraries[name]?.(url);
if (!library) throw new Error(`unknown library ${name}`);
const { transactional: Transactional, module } = library;

@Injectable()
class Mail {
  constructor(private readonly queues: QueueService) {}

  push(data: string): Promise<unknown> {
    return this.queues.push('mail', data, { transaction: true });
  }

  @Transactional()
  async required(work: () => unknown): Promise<unknown> {
    return await work();
  }

  @Transactional('NESTED')
  async nested(work: () => unknown): Promise<void> {
    await work();
  }

  @Transactional('REQUIRES_NEW')
  async requiresNew(work: () => unknown): Promise<void> {
    await work();
  }

  @Transactional('REQUIRED', 'other')
  async onOther(work: () => unknown): Promise<void> {
    await work();
  }
}

@Module({
  imports: [
    ...(module.imports ?? []),
    LockModule.forRoot({
      backend: postgres(url, { schema: 'public' }),
      prefix: 'interlock',
      callTimeout: '20s',
    }),
    QueueModule.forRoot(),
  ],
  providers: [...(module.providers ?? []), Mail],
})
class App {}

const app = await NestFactory.createApplicationContext(App, { logger: false });
const mail = app.get(Mail);
const errors: string[] = [];
const record = (error: Error): void => void errors.push(error.message);
const decline = (): never => {
  throw new Error('declined');
};

await mail.required(() => mail.push('committed'));
await mail.required(() => mail.push('rolled back').then(decline)).catch(record);
await mail.required(async () => {
  await mail.nested(() => mail.push('savepoint').then(decline)).catch(record);
  await mail.push('after a savepoint');
});
await mail.required(() => mail.requiresNew(() => mail.push('own transaction')).then(decline)).catch(record);
await mail.required(() => mail.onOther(() => mail.push('ambiguous'))).catch(record);
await mail.push('outside').catch(record);
const late = await mail.required(() => AsyncResource.bind(() => mail.push('late')));
await (late as () => Promise<unknown>)().catch(record);

const messages = await app.get(QueueService).takeMany('mail', { max: 10 });
// The next run uses the same queue.
await Promise.all(messages.map((message) => message.ack()));
const delivered = messages.map(({ data }) => data);
process.stdout.write(JSON.stringify({ delivered, errors }), () => process.exit());
