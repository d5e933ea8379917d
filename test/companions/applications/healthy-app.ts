/** One instance of a busy application without faults. It sends its warnings, work and metrics to its parent. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { BullModule, getQueueToken } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { APP_FILTER, NestFactory } from '@nestjs/core';
import { ClientProxyFactory, Transport } from '@nestjs/microservices';
import { ScheduleModule } from '@nestjs/schedule';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import type { Queue } from 'bullmq';
import { lastValueFrom } from 'rxjs';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { LockExceptionFilter, LockModule, LockService, LockTimeoutError } from '../../../lib/index.js';
import { LockTelemetryModule } from '../../../lib/integrations/opentelemetry/index.js';
import { QueueModule, QueueService } from '../../../lib/queues/index.js';
import {
  alarm,
  ContactsWorker,
  database,
  draining,
  Handlers,
  Jobs,
  report,
  settings,
  Shop,
  work,
  workLong,
} from './healthy-recipes.js';

/** Less than a tenth of the shortest TTL, from which a renewal counts as late. */
const STALL_NS = 300e6;
const HANG_MS = 3_600_000;

const { identity, backend, redisUrl, databaseUrl, longMs } = settings;
const exporter = new PrometheusExporter({ preventServerStart: true });
const connection = { host: '127.0.0.1', port: Number(new URL(redisUrl).port) };

@Module({
  imports: [
    ScheduleModule.forRoot(),
    LockModule.forRoot({
      identity,
      shutdownTimeout: '2m',
      backend: backend === 'Redis' ? redis(redisUrl) : postgres(databaseUrl, { schema: 'public' }),
      prefix: 'interlock',
    }),
    QueueModule.forRoot(),
    BullModule.registerQueue({ name: 'contacts', connection }),
    LockTelemetryModule.forRoot({ meterProvider: new MeterProvider({ readers: [exporter] }) }),
  ],
  controllers: [Handlers],
  providers: [
    Shop,
    Jobs,
    ContactsWorker,
    { provide: 'DATABASE', useValue: database },
    { provide: APP_FILTER, useClass: LockExceptionFilter },
  ],
})
class AppModule {}

process.on('disconnect', () => process.exit());
const app = await NestFactory.create(AppModule, { logger: { log() {}, warn: alarm, error: alarm } });
const broker = { transport: Transport.REDIS, options: connection } as const;
const microservice = app.connectMicroservice(broker);
await app.listen(0, '127.0.0.1');
await app.startAllMicroservices();
const delays = monitorEventLoopDelay({ resolution: 50 });
delays.enable();

const [shop, locks, queues] = [app.get(Shop), app.get(LockService), app.get(QueueService)];
const client = ClientProxyFactory.create(broker);
const url = await app.getUrl();
const contacts = app.get<Queue>(getQueueToken('contacts'));
for (const id of ['first', 'second']) await contacts.add('import', { user: 'ada' }, { jobId: id });

/** An ID that all instances share for that long. */
const idFor = (ms: number): number => Math.floor(Date.now() / ms);
const uncached = { cached: () => undefined };

/** A duplicate gets 409, and a follower's route 503. */
async function post(path: string, refusal: number): Promise<void> {
  const headers = { user: 'ada', 'idempotency-key': `${idFor(5_000)}` };
  const response = await fetch(`${url}/${path}`, { method: 'POST', headers });
  const text = await response.text();
  if (!response.ok && response.status !== refusal) throw new Error(`${path}: ${text}`);
}

/** The calls of the application, by their interval in seconds. */
const TRAFFIC: Record<number, () => Promise<unknown>[]> = {
  1: () => [
    ...[1, 2, 3].map(() => database.transaction((transaction) => shop.reserve(transaction))),
    shop.export(),
    shop.callVendor(),
    shop.refreshCatalog(),
    queues.push('mail', {}),
  ],
  4: () => [
    shop.sellSeat(1),
    shop.transfer(1, 2),
    shop.transfer(2, 1),
    shop.readPrices(),
    shop.writePricesTask()(),
    shop.callPartner(),
    shop.editPage(),
    shop.ship(),
    shop.webhook(idFor(2 * longMs), longMs),
    shop.checkout(idFor(8_000)),
    locks.scope(() => shop.debit()),
    locks.using('download', { wait: '10s', signal: draining.signal }, () => workLong('block of code')),
    locks.using('script', { wait: 0 }, () => workLong('script')),
    locks.once(`reminder:${idFor(8_000)}`, { within: '1h' }, () => work('reminder')),
    locks.singleFlight('token', { ...uncached, ttl: '30s', wait: '1m' }, () => work('token', 100)),
    locks.singleFlight('rates', { ...uncached, wait: '5s', onUnavailable: 'run' }, () => workLong('cache')),
    app.get(Jobs).debounce(identity),
    queues.push('callbacks', {}, { key: 'ada', dedupe: { id: `${idFor(4_000)}` } }),
    post('cart', 409),
    post('orders', 409),
    post('leader', 503),
    lastValueFrom(client.emit('order.paid', idFor(8_000)), { defaultValue: undefined }),
    lastValueFrom(client.send('invoice.create', idFor(8_000))),
  ],
  30: () => [shop.rebuildCatalog()],
};

const requests = new Set<Promise<unknown>>();

function serve(request: Promise<unknown>): void {
  const isRefusal = (error: unknown): boolean =>
    error instanceof LockTimeoutError || (draining.signal.aborted && error === draining.signal.reason);
  const response = request
    .catch((error: unknown) => (isRefusal(error) ? report('done', 'refusal') : alarm(error)))
    .finally(() => requests.delete(response));
  requests.add(response);
}

function repeat(seconds: number, calls: () => Promise<unknown>[]): NodeJS.Timeout {
  calls().forEach(serve);
  return setInterval(() => calls().forEach(serve), seconds * 1_000);
}

const timers = Object.entries(TRAFFIC).map(([seconds, calls]) => repeat(Number(seconds), calls));

setInterval(() => {
  if (delays.max > STALL_NS) report('done', 'stall');
  void exporter
    .collect()
    .then(({ resourceMetrics }) => report('metrics', new PrometheusSerializer().serialize(resourceMetrics)));
}, 1_000);

// The incident that ends the test: a call that hangs, and its retries.
process.on('message', (method) =>
  repeat(2, () => [method === 'pay' ? shop.pay(HANG_MS) : shop.webhook(0, HANG_MS)]),
);

// As behind a load balancer, the traffic ends shortly before the shutdown. Long work is still running then.
process.on('SIGTERM', () => {
  timers.forEach(clearInterval);
  draining.abort();
  // Other instances keep sending, and Nest logs an error for a reply that it cannot publish after closing.
  const [, subscriber] = microservice.unwrap<[unknown, { unsubscribe(): Promise<unknown> }]>();
  requests.add(subscriber.unsubscribe().then(() => sleep(2_000)));
  void Promise.race([Promise.all(requests), sleep(5_000)])
    .then(() => app.close())
    .then(() => process.disconnect?.());
});
