/** One instance of a busy application without faults. It sends its warnings, work and metrics to its parent. */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import knex from 'knex';
import { postgres } from '../../lib/backends/postgres/index.js';
import { redis } from '../../lib/backends/redis/index.js';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  Locked,
  LockModule,
  LockService,
  LockTimeoutError,
  OncePerKey,
  OncePerTick,
  OnJobFailed,
  Sharded,
  type JobRecord,
  type Shard,
} from '../../lib/index.js';
import { LockTelemetryModule } from '../../lib/integrations/opentelemetry/index.js';
import { Consumes, QueueModule, QueueService } from '../../lib/queues/index.js';

export type Report = readonly [kind: 'alarm' | 'done' | 'metrics', text: string];

/** Less than a tenth of the shortest TTL, from which a renewal counts as late. */
const STALL_NS = 300e6;

const [identity = '', lockUrl = '', databaseUrl = '', longMs = ''] = process.argv.slice(2);
const database = knex({ client: 'pg', connection: databaseUrl, pool: { min: 0, max: 2 } });
const exporter = new PrometheusExporter({ preventServerStart: true });
const report = (...message: Report): void => void (process.connected && process.send?.(message));
const alarm = (what: unknown): void => report('alarm', `${identity}: ${String(what)}`);

async function workLong(name: string): Promise<void> {
  await sleep(Number(longMs));
  report('done', name);
}

@Injectable()
class Shop {
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  @Locked('export', { wait: 0, atMost: '30m' })
  async export(): Promise<void> {
    await workLong('export');
  }

  @Locked('stock', { wait: '1m' })
  async reserve(transaction: knex.Knex.Transaction): Promise<void> {
    await transaction('stock').increment('n');
    report('done', 'transaction');
  }

  @Locked('vendor', { permits: 2, wait: 0 })
  async callVendor(): Promise<void> {
    await sleep(1_500);
  }

  @OncePerKey('webhook:<0>', { within: '1h', wait: '1s' })
  async webhook(_id: number, workMs: number): Promise<void> {
    await sleep(workMs);
  }

  token(): Promise<string> {
    return this.locks.singleFlight('token', { cached: () => undefined }, () => sleep(100, 'token'));
  }

  @Cron('*/3 * * * * *')
  @OncePerTick({ overlap: 'skip', atMost: '10m' })
  async sendOutbox(): Promise<void> {
    await workLong('tick');
  }

  @Cron('*/3 * * * * *')
  @Locked('reindex', { atMost: '10m' })
  async reindex(): Promise<void> {
    await workLong('locked tick');
  }

  @JobHandler('sync')
  async sync(): Promise<void> {
    await workLong('stored job');
  }

  @Cron('*/3 * * * * *')
  @LeaderOnly()
  async updatePrices(): Promise<void> {
    report('done', 'leader tick');
  }

  @Cron('*/3 * * * * *')
  @Sharded({ group: 'mailboxes', shards: 8 })
  async pollMailboxes(_shards: readonly Shard[]): Promise<void> {
    report('done', 'sharded tick');
  }

  @Consumes('mail')
  async sendMail(): Promise<void> {
    report('done', 'message');
  }

  @OnJobFailed()
  onFailure({ id, outcome, reason }: JobRecord): void {
    alarm(`@OnJobFailed ${id} ${outcome} ${reason}`);
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    LockModule.forRoot({
      strict: true,
      identity,
      shutdownTimeout: '2m',
      backend: lockUrl === databaseUrl ? postgres(lockUrl) : redis(lockUrl),
    }),
    QueueModule.forRoot(),
    LockTelemetryModule.forRoot({ meterProvider: new MeterProvider({ readers: [exporter] }) }),
  ],
  providers: [Shop, { provide: 'DATABASE', useValue: database }],
})
class AppModule {}

process.on('disconnect', () => process.exit());
const app = await NestFactory.createApplicationContext(AppModule, {
  logger: { log() {}, warn: alarm, error: alarm },
});
const delays = monitorEventLoopDelay({ resolution: 50 });
delays.enable();
const shop = app.get(Shop);
await app
  .get(JobService)
  .schedule('sync:1', { handler: 'sync', every: '3s', overlap: 'skip', atMost: '10m' });

const requests = new Set<Promise<unknown>>();
function serve(request: Promise<unknown>): void {
  const response = request
    .catch((error: unknown) => (error instanceof LockTimeoutError ? report('done', 'refusal') : alarm(error)))
    .finally(() => requests.delete(response));
  requests.add(response);
}

const traffic = setInterval(() => {
  for (let nth = 0; nth < 3; nth++) serve(database.transaction((transaction) => shop.reserve(transaction)));
  serve(shop.export());
  serve(shop.callVendor());
  serve(shop.webhook(Math.floor(Date.now() / 5_000), 2_500));
  serve(shop.token());
  serve(app.get(QueueService).push('mail', {}));
}, 1_000);

setInterval(() => {
  if (delays.max > STALL_NS) report('done', 'stall');
  void exporter
    .collect()
    .then(({ resourceMetrics }) => report('metrics', new PrometheusSerializer().serialize(resourceMetrics)));
}, 1_000);

// The incident that ends the test: a call that hangs, and its duplicate.
process.on('message', () => {
  for (let nth = 0; nth < 2; nth++) serve(shop.webhook(0, 3_600_000));
});

// As behind a load balancer, the traffic ends shortly before the shutdown. Long work is still running then.
process.on('SIGTERM', () => {
  clearInterval(traffic);
  void Promise.race([Promise.all(requests), sleep(5_000)])
    .then(() => app.close())
    .then(() => process.disconnect?.());
});
