/** Runs the recipes of the microservices guide in two processes, on Redis and RabbitMQ. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { ClientProxyFactory, Transport, type ClientOptions, type ClientProxy } from '@nestjs/microservices';
import { Redis } from 'ioredis';
import { lastValueFrom } from 'rxjs';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { RabbitMqServer } from '../support/servers/rabbitmq-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until, untilReady } from '../support/until.js';
import { GuideProject, type Program } from './guide-project.js';
import { blocksOf, textOf } from './pages.js';

/** The first attempt at an order fails in the way that its ID names. */
const MAIN = `
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { LockModule, LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';

const { REDIS_URL, RECIPE, TRANSPORT } = process.env;
const store = new Redis(REDIS_URL);
globalThis.injectFault = async ({ id }, context) => {
  if ((await store.incr(RECIPE + id)) > 1) return;
  if (id === 'error') throw new Error('The work failed.');
  if (id === 'crash') process.kill(process.pid, 'SIGKILL');
  if (id === 'disconnect') await context.getChannelRef().close();
};
const root = {
  module: class App {},
  imports: [LockModule.forRoot({ backend: redis(REDIS_URL), prefix: 'shop' })],
  controllers: Object.values(await import('./' + RECIPE + '.js')),
  providers: [{ provide: Redis, useValue: store }],
};
const app = await NestFactory.createMicroservice(root, JSON.parse(TRANSPORT));
app.get(LockService).events$.subscribe(({ type, key }) => type === 'skipped' && console.log('Skipped ' + key));
await app.listen();
console.log('Ready');`;
const RECIPES = ['Receipt', 'Invoice', 'Shipment'];

const project = new GuideProject([]);
let library: CompiledLibrary;
let redis: RedisServer;
let broker: RabbitMqServer;
let instances: Program[];
let client: ClientProxy;
let queues = 0;

beforeAll(async () => {
  Logger.overrideLogger(false);
  redis = await RedisServer.start();
  broker = await RabbitMqServer.start();
  project.write('src/main.ts', MAIN);
  for (const [index, code] of blocksOf(textOf('docs/reference/microservices.md'), 'ts')
    .slice(0, RECIPES.length)
    .entries())
    project.write(
      `src/${RECIPES[index]}.ts`,
      code.replace(/.*\/\/ your work/, 'await injectFault(...arguments);$&'),
    );
  library = await CompiledLibrary.make();
  project.install(library);
  await project.build();
});

afterAll(async () => {
  await project.remove();
  await Promise.all([redis.stop(), broker.stop(), library[Symbol.asyncDispose]()]);
});

async function start(RECIPE: string): Promise<void> {
  const options = { urls: [broker.url], queue: `orders-${++queues}`, queueOptions: { durable: true } };
  const transport: ClientOptions =
    RECIPE === 'Shipment'
      ? { transport: Transport.RMQ, options }
      : { transport: Transport.REDIS, options: { host: '127.0.0.1', port: redis.port } };
  const manual = RECIPE === 'Shipment' && { options: { ...options, noAck: false, prefetchCount: 1 } };
  const env = { RECIPE, REDIS_URL: redis.url, TRANSPORT: JSON.stringify({ ...transport, ...manual }) };
  instances = [1, 2].map(() => project.start(['dist/main.js'], env));
  client = ClientProxyFactory.create(transport);
  await untilReady(
    () => count('Ready') === 2 || instances.some((one) => one.hasExited()),
    'the instances listen',
  );
  if (count('Ready') < 2) throw new Error(`An instance exited:\n${output()}`);
}

afterEach(async () => {
  await client.close();
  for (const instance of instances) instance.kill('SIGKILL');
  await Promise.all(instances.map(({ exitCode }) => exitCode));
});

const output = (): string => instances.map((instance) => instance.output()).join('\n');
const count = (text: string): number =>
  output()
    .split('\n')
    .filter((line) => line.startsWith(text)).length;
const emit = (pattern: string) => (id: string) => lastValueFrom(client.emit<unknown>(pattern, { id }));
const invoice = (id: string) => lastValueFrom(client.send<unknown>('invoice.create', { id }));
const IDS = Array.from({ length: 20 }, (_, index) => String(index));

describe.each([
  { recipe: 'Receipt', deliver: emit('order.paid'), copies: 2 },
  { recipe: 'Invoice', deliver: invoice, copies: 2 },
  { recipe: 'Shipment', deliver: emit('order.packed'), copies: 1 },
])('the $recipe recipe', ({ recipe, deliver, copies }) => {
  beforeEach(() => start(recipe));

  test('does the work once for concurrent duplicates, without a warning', async () => {
    await Promise.all(IDS.flatMap((id) => [deliver(id), deliver(id)]));
    await until(
      () => count(recipe) + count('Skipped') === IDS.length * 2 * copies,
      'every delivery is handled',
    );
    expect(count(recipe)).toBe(IDS.length);
    expect(output()).not.toMatch(/WARN|ERROR/);
  });

  test.each(['error', 'crash'])('does the work after one %s', async (id) => {
    await deliver(id).catch(() => undefined);
    await until(() => count(recipe) > 0, 'the work is done');
    await deliver(id);
    await until(() => count('Skipped') > 0, 'a repeat is skipped');
    expect(count(recipe)).toBe(1);
    expect(instances.filter((one) => one.hasExited())).toHaveLength(id === 'crash' ? 1 : 0);
  });
});

test('every reply names the stored invoice', async () => {
  await start('Invoice');
  const replies = [...(await Promise.all(IDS.map(() => invoice('same')))), await invoice('same')];
  const store = new Redis(redis.url);
  const stored = await store.hget('invoices', 'same').finally(() => store.disconnect());
  expect(stored).not.toBeNull();
  expect(new Set(replies)).toEqual(new Set([stored]));
});

test('a shipment whose acknowledgement is lost is not repeated', async () => {
  await start('Shipment');
  await emit('order.packed')('disconnect');
  await until(() => count('Shipment') + count('Skipped') === 2, 'the message is delivered again');
  expect(count('Shipment')).toBe(1);
});
