/** The recipes of the guides, as one instance of `healthy-app.ts` runs them. Their work never fails, but some is slow. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Inject, Injectable, Post, UseGuards, UseInterceptors } from '@nestjs/common';
import { EventPattern, MessagePattern } from '@nestjs/microservices';
import { Cron, Interval } from '@nestjs/schedule';
import { DelayedError, type Job } from 'bullmq';
import knex from 'knex';
import {
  currentLease,
  JobHandler,
  JobService,
  LeaderGuard,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockService,
  OncePerKey,
  OncePerKeyInterceptor,
  OncePerTick,
  OnElected,
  OnJobFailed,
  Sharded,
  type JobRecord,
  type Leadership,
  type Shard,
} from '../../../lib/index.js';
import { Consumes } from '../../../lib/queues/index.js';

export type Report = readonly [kind: 'alarm' | 'done' | 'metrics', text: string];

export interface Settings {
  readonly identity: string;
  readonly backend: 'Redis' | 'PostgreSQL';
  readonly redisUrl: string;
  readonly databaseUrl: string;
  /** The duration of slow work. */
  readonly longMs: number;
  readonly hasAtMost: boolean;
}

export const settings = JSON.parse(process.argv[2] ?? '') as Settings;
export const database = knex({ client: 'pg', connection: settings.databaseUrl, pool: { min: 0, max: 2 } });
export const report = (...message: Report): void => void (process.connected && process.send?.(message));
export const alarm = (what: unknown): void => report('alarm', `${settings.identity}: ${String(what)}`);

/** Ends the long waits when the traffic ends. */
export const draining = new AbortController();

const LIMIT = settings.hasAtMost ? ({ atMost: '10m' } as const) : {};
const EVERY_3_S = '*/3 * * * * *';
/** A dependent tick may start only at the next heartbeat, so a period of 3 s could supersede it. */
const EVERY_10_S = '*/10 * * * * *';
/**
 * The period of the slow jobs, which skip ticks. Without an `atMost`, a run of over 30 s is healthy only if it skips at
 * most two, because a job that skips more is reported as blocked.
 */
const SLOW_PERIOD_S = settings.hasAtMost || settings.longMs < 30_000 ? 3 : 20;
const SLOW_CRON = `*/${SLOW_PERIOD_S} * * * * *`;

export async function work(name: string, ms = 0): Promise<string> {
  await sleep(ms);
  report('done', name);
  return name;
}

export const workLong = (name: string): Promise<string> => work(name, settings.longMs);

@Injectable()
export class Shop {
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  async onModuleInit(): Promise<void> {
    await this.locks.using('seed:plans', { wait: '10m' }, () => work('seed', 200));
  }

  @Locked('export', { wait: 0, ...LIMIT })
  async export(): Promise<void> {
    await workLong('export');
  }

  @Locked('seat:<0>', { wait: '2s', ...LIMIT })
  async sellSeat(_id: number): Promise<void> {
    await work('seat', 3_000);
  }

  @Locked(['account:<0>', 'account:<1>'])
  async transfer(_from: number, _to: number): Promise<void> {
    await work('transfer', 50);
  }

  @Locked('catalog', { wait: 0, onBusy: 'skip' })
  async refreshCatalog(): Promise<void> {}

  @Locked('catalog', { wait: '1m', onBusy: () => 'already running', signal: draining.signal, ...LIMIT })
  async rebuildCatalog(): Promise<string> {
    return workLong('catalog');
  }

  @Locked('vendor', { permits: 2, wait: 0 })
  async callVendor(): Promise<void> {
    await work('semaphore', 1_500);
  }

  @Locked('prices', { mode: 'shared' })
  async readPrices(): Promise<void> {
    await work('reader', 300);
  }

  /** A task, as of fp-ts, whose work is in a guarded method. */
  writePricesTask(): () => Promise<void> {
    return () => this.writePrices();
  }

  @Locked('prices')
  async writePrices(): Promise<void> {
    await work('writer', 100);
  }

  @Locked('partner-api', { permits: 5, minHold: '1200ms', wait: '10m', holdUntil: 'return' })
  async callPartner(): Promise<void> {
    await work('rate limit');
  }

  @Locked('stock', { wait: '1m' })
  async reserve(transaction: knex.Knex.Transaction): Promise<void> {
    await transaction('stock').increment('n');
    await work('transaction');
  }

  @Locked('order:1')
  async ship(): Promise<void> {
    const fence = String(currentLease()?.fence);
    const rows = await database.transaction((tx) =>
      tx('orders').where('fence', '<=', fence).update({ fence }),
    );
    if (rows === 1) await work('fenced write');
    else alarm(`the fencing token ${fence} was refused`);
  }

  @Locked('wallet:1', { holdUntil: 'request' })
  async debit(): Promise<void> {
    await work('request lock');
  }

  @OncePerKey('webhook:<0>', { within: '3d' })
  async webhook(_id: number, workMs: number): Promise<void> {
    await work('webhook', workMs);
  }

  @OncePerKey('checkout:<0>', { within: '10m', wait: '30s', onDuplicate: () => 'the first order' })
  async checkout(_cart: number): Promise<string> {
    return work('checkout', 1_500);
  }

  /** The requests of one editor, whose heartbeats outlast the first leases. */
  async editPage(): Promise<void> {
    const handle = (await this.locks.tryAcquire('page:1', { ttl: '10s', renew: false }))?.handle();
    if (handle === undefined) return;
    for (let beat = 0; beat < 12 && !draining.signal.aborted; beat++) {
      const lease = await this.locks.adopt(handle, { renew: false });
      lease.handle();
      await lease.extend('10s');
      await work('edit lock', 1_000);
    }
    await (await this.locks.adopt(handle)).release();
  }

  /** For the incident that ends a test. */
  @Locked('invoice', { wait: '1s', atMost: '3s' })
  async pay(workMs: number): Promise<void> {
    await sleep(workMs);
  }

  @Consumes('mail', { concurrency: 10 })
  async sendMail(): Promise<void> {
    await work('message');
  }

  @Consumes('callbacks', { backoff: '5s', timeout: '10s' })
  async callBack(): Promise<void> {
    await work('ordered message');
  }
}

@Injectable()
export class Jobs {
  constructor(@Inject(JobService) private readonly jobs: JobService) {}

  async onModuleInit(): Promise<void> {
    await this.jobs.register('backup', { cron: EVERY_3_S, timeZone: 'UTC' }, () => work('registered job'));
  }

  async onApplicationBootstrap(): Promise<void> {
    await this.jobs.trigger('Jobs.nightly');
    const retry = { times: 3, backoff: '30s' } as const;
    await this.jobs.schedule('sync:1', {
      handler: 'sync',
      every: `${SLOW_PERIOD_S}s`,
      overlap: 'skip',
      retry,
      ...LIMIT,
    });
    await this.jobs.schedule('report:1', { handler: 'report', cron: EVERY_3_S, timeZone: 'UTC' });
  }

  debounce(product: string): Promise<void> {
    const options = { handler: 'reindex', at: Date.now() + 2_000, overlap: 'queue', ...LIMIT } as const;
    return this.jobs.schedule(`reindex:${product}`, { ...options, retry: { times: 5, backoff: '5s' } });
  }

  @Cron('0 3 * * *', { timeZone: 'Europe/Berlin' })
  @OncePerTick({ retry: { times: 2, backoff: '5s' } })
  async nightly(): Promise<void> {
    await work('triggered run');
  }

  @Cron(SLOW_CRON)
  @OncePerTick({ overlap: 'skip', ...LIMIT })
  async sendOutbox(): Promise<void> {
    await workLong('tick');
  }

  @Cron(EVERY_10_S)
  @OncePerTick()
  async load(): Promise<void> {}

  @Cron(EVERY_10_S)
  @OncePerTick({ after: 'Jobs.load' })
  async index(): Promise<void> {
    await work('dependent tick');
  }

  @Cron(SLOW_CRON)
  @Locked('cleanup', LIMIT)
  async cleanUp(): Promise<void> {
    await workLong('locked tick');
  }

  @JobHandler('sync', { concurrency: 20 })
  async sync(): Promise<void> {
    await workLong('stored job');
  }

  @JobHandler('report')
  async report(): Promise<void> {
    await work('customer schedule');
  }

  @JobHandler('reindex')
  async reindex(): Promise<void> {
    await work('debounced job');
  }

  @Cron(EVERY_3_S)
  @LeaderOnly()
  async updatePrices(): Promise<void> {
    await work('leader tick');
  }

  @Interval(1_000)
  @LeaderOnly('prices')
  async pollPrices(): Promise<void> {
    await work('leader interval');
  }

  @OnElected('feed')
  async follow({ signal }: Leadership): Promise<void> {
    report('done', 'leader task');
    if (!signal.aborted) await once(signal, 'abort');
  }

  @Cron(EVERY_3_S)
  @Sharded({ group: 'mailboxes', shards: 8 })
  async pollMailboxes(_shards: readonly Shard[]): Promise<void> {
    await work('sharded tick');
  }

  @OnJobFailed()
  onFailure({ id, outcome, reason }: JobRecord): void {
    alarm(`@OnJobFailed ${id} ${outcome} ${reason}`);
  }
}

@Controller()
export class Handlers {
  @Post('cart')
  @UseInterceptors(LockInterceptor.on('cart:<headers.user>'))
  async addItem(): Promise<void> {
    await work('interceptor', 100);
  }

  @Post('orders')
  @UseInterceptors(
    OncePerKeyInterceptor.on('order:<headers.idempotency-key>', { within: '1d', onDuplicate: 'throw' }),
  )
  async order(): Promise<string> {
    return work('idempotency key', 100);
  }

  @Post('leader')
  @UseGuards(LeaderGuard.of('prices'))
  async onLeader(): Promise<void> {
    await work('leader route');
  }

  @EventPattern('order.paid')
  @OncePerKey('receipt:<0>', { within: '1d', ttl: '10s', wait: '1m' })
  async sendReceipt(_order: number): Promise<void> {
    await work('event', 100);
  }

  @MessagePattern('invoice.create')
  @OncePerKey('bill:<0>', { within: '1d', ttl: '10s', wait: '1m', onDuplicate: () => 'the first invoice' })
  async createInvoice(_order: number): Promise<string> {
    return work('request and response', 100);
  }
}

async function postpone({ args }: { args: readonly unknown[] }): Promise<never> {
  const [job, token] = args as [Job, string];
  await job.moveToDelayed(Date.now() + 1_000, token);
  report('done', 'postponed job');
  throw new DelayedError();
}

@Processor('contacts', { concurrency: 3 })
export class ContactsWorker extends WorkerHost {
  @Locked('contacts:<0.data.user>', { wait: 0, onBusy: postpone, onUnavailable: postpone, ...LIMIT })
  async process(_job: Job): Promise<void> {
    await workLong('BullMQ job');
  }
}
