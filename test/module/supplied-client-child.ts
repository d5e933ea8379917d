/** An application that closes its Redis client in `onModuleDestroy`, while its locked work is running. */
import 'reflect-metadata';
import { once } from 'node:events';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { redis } from '../../lib/backends/redis/index.js';
import { LockModule, LockService } from '../../lib/index.js';

const client = new Redis(process.argv[2] ?? '');

class AppModule {
  async onModuleDestroy(): Promise<void> {
    await client.quit();
  }
}

const settings = { prefix: 'shop', callTimeout: '10s', shutdownTimeout: '30s' } as const;
const root = { module: AppModule, imports: [LockModule.forRoot({ ...settings, backend: redis(client) })] };
const app = await NestFactory.createApplicationContext(root, { logger: false });
app.enableShutdownHooks();
const locks = app.get(LockService);
await locks.acquire('held');
await locks.once('report', { within: '1h' }, async () => {
  console.log('started');
  await once(client, 'end');
  console.log('finished');
});
