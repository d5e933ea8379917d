import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Inject, Injectable, Module, type OnApplicationShutdown } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { createClient } from 'redis';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';

const connect = (url: string) =>
  createClient({ url })
    .on('error', () => undefined)
    .connect();
type Client = Awaited<ReturnType<typeof connect>>;
const CLIENT = Symbol('client of node-redis');

let server: RedisServer;
beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());

@Module({
  providers: [{ provide: CLIENT, useFactory: () => connect(server.url) }],
  exports: [CLIENT],
})
class RedisModule implements OnApplicationShutdown {
  constructor(@Inject(CLIENT) private readonly client: Client) {}

  async onApplicationShutdown(): Promise<void> {
    await this.client.close();
  }
}

/** A read-modify-write that loses a booking if run concurrently. */
@Injectable()
class Bookings {
  constructor(@Inject(CLIENT) private readonly client: Client) {}

  @Locked('bookings', { wait: '30s' })
  async add(): Promise<void> {
    const count = Number(await this.client.get('count'));
    await this.client.ping();
    await this.client.set('count', String(count + 1));
  }
}

@Module({
  imports: [
    RedisModule,
    LockModule.forRootAsync({
      imports: [RedisModule],
      inject: [CLIENT],
      useFactory: (client: Client) => ({ backend: redis(client), prefix: 'interlock' }),
    }),
  ],
  providers: [Bookings],
})
class AppModule {}

test('two instances each share one node-redis client between locks and application data', async () => {
  const start = () => NestFactory.createApplicationContext(AppModule, { logger: false });
  const apps = [await start(), await start()];
  const turns = Array.from({ length: 60 }, (_, nth) => apps[nth % 2]!.get(Bookings).add());
  await Promise.all(turns);
  const client = apps[0]!.get<Client>(CLIENT);
  expect(await client.get('count')).toBe('60');
  expect(await apps[0]!.get(LockService).inspect('bookings')).toBeNull();
  await Promise.all(apps.map((app) => app.close()));
  expect(client.isOpen).toBe(false);
});
