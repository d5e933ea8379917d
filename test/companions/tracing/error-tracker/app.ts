/** An application in which each kind of handler fails once, and which is idle afterwards. It prints its address. */
import 'reflect-metadata';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Injectable, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { postgres } from '../../../../lib/backends/postgres/index.js';
import { redis } from '../../../../lib/backends/redis/index.js';
import {
  currentLease,
  JobHandler,
  JobService,
  LeaderOnly,
  LeaderService,
  Locked,
  LockModule,
  LockService,
  OncePerTick,
  OnDeposed,
  OnElected,
  OnJobFailed,
  Sharded,
  type JobContext,
  type JobRecord,
  type Shard,
} from '../../../../lib/index.js';
import { Consumes, QueueModule, QueueService, type Message } from '../../../../lib/queues/index.js';
import { OnSignal, SignalModule, SignalService } from '../../../../lib/signals/index.js';
import { report } from './reports.js';

const EVERY_SECOND = '* * * * * *';
const failed = new Set<string>();

function isFirst(failure: string): boolean {
  return failed.size < failed.add(failure).size;
}

function failOnce(message: string): void {
  if (isFirst(message)) throw new Error(message);
}

@Injectable()
class Background {
  constructor(private readonly locks: LockService) {}

  @Cron(EVERY_SECOND)
  @LeaderOnly()
  async lead(): Promise<void> {
    failOnce('cron job');
  }

  @Cron('0 3 1 1 *')
  @OncePerTick({ retry: { times: 1, backoff: '100ms' } })
  async yearly(): Promise<void> {
    failOnce('triggered cron job');
    failOnce('retried cron job');
  }

  @Cron(EVERY_SECOND)
  @Sharded({ group: 'rows', shards: 2 })
  async scan(_shards: readonly Shard[]): Promise<void> {}

  @JobHandler('export')
  async export(): Promise<void> {
    failOnce('stored job');
  }

  @JobHandler('import')
  async import({ signal }: JobContext): Promise<void> {
    await once(signal, 'abort');
    signal.throwIfAborted();
  }

  @JobHandler('invoices')
  @Locked('invoices', { ttl: '3s' })
  async invoices(): Promise<void> {
    await this.loseLock('invoices');
  }

  @Cron('0 4 1 1 *')
  @Locked('statements', { ttl: '3s' })
  async statements(): Promise<void> {
    await this.loseLock('statements');
  }

  private async loseLock(key: string): Promise<void> {
    const signal = currentLease()?.signal;
    await this.locks.forceRelease(key);
    await sleep(60_000, undefined, { signal });
  }

  @OnJobFailed()
  async alert({ job, outcome }: JobRecord): Promise<void> {
    report({ type: 'job-failed', job, outcome });
    failOnce('failure listener');
  }

  @OnElected('feed')
  async follow(): Promise<void> {
    failOnce('elected');
  }

  @OnDeposed('feed')
  async leave(): Promise<void> {
    failOnce('deposed');
  }

  @OnSignal('changed')
  async reload(): Promise<void> {
    failOnce('signal');
  }

  @Consumes('mail')
  async send(): Promise<void> {
    failOnce('consumer');
  }

  @Consumes('callbacks', { timeout: '1s' })
  async callBack({ signal }: Message): Promise<void> {
    // In a stall, the first delivery can expire before it reaches this method.
    if (isFirst('timeout')) await sleep(600_000, undefined, { signal });
  }
}

@Controller()
class Orders {
  @Post('pay')
  @Locked('order:7')
  async pay(): Promise<void> {}
}

const url = process.argv[2] ?? '';
const backend = url.startsWith('postgres') ? postgres(url, { schema: 'public' }) : redis(url);
const locks = LockModule.forRoot({ backend, prefix: `p${process.pid}`, callTimeout: '10s' });
const imports = [locks, ScheduleModule.forRoot(), QueueModule.forRoot(), SignalModule.forRoot()];
const root = { module: class Shop {}, imports, controllers: [Orders], providers: [Background] };
const app = await NestFactory.create(root, { logger: false, abortOnError: false });
await app.listen(0, '127.0.0.1');

const jobs = app.get(JobService);
await jobs.register('sync', { cron: EVERY_SECOND }, () => failOnce('registered job'));
await jobs.trigger('Background.yearly');
await jobs.schedule('export:1', { handler: 'export', at: new Date() });
await jobs.schedule('import:1', { handler: 'import', at: new Date(), atMost: '1s' });
await jobs.schedule('invoices:1', { handler: 'invoices', at: new Date() });
await jobs.trigger('Background.statements');
await app.get(SignalService).broadcast('changed');
await app.get(QueueService).push('mail', 'hello');
await app.get(QueueService).push('callbacks', 'hello');

const leaders = app.get(LeaderService);
leaders.leader$().subscribe(() => failOnce('leader listener'));
await leaders.waitForLeadership({ group: 'feed' });
await leaders.resign('feed');

const caller = new AbortController();
const load = async (): Promise<never> => {
  caller.abort();
  throw new Error('loader');
};
const flight = { cached: () => undefined, signal: caller.signal };
await app
  .get(LockService)
  .singleFlight('token', flight, load)
  .catch((error: unknown) => {
    if (!caller.signal.aborted) throw error;
  });

// held for good, so that it is renewed and appears in holder reports
await app.get(LockService).acquire('held', { ttl: '6s' });
process.stdout.write(`${await app.getUrl()}\n`);
