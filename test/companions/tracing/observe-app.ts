/** An application instrumented by `@nestjs/observe`, which replaces every provider with a proxy. */
import 'reflect-metadata';
import { Controller, Get, Injectable, Param, Post } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  currentLease,
  JobHandler,
  JobService,
  Locked,
  OncePerKey,
  OncePerTick,
  OnElected,
  OnJobFailed,
  type JobRecord,
} from '../../../lib/index.js';
import { Consumes, QueueModule, QueueService, type Message } from '../../../lib/queues/index.js';
import { startObserve } from '../observe-collector.js';
import { serveReplica, serverUrl, Work, type Outcome } from '../replica.js';

const observe = await startObserve();
/** The calls of decorated methods in this process. */
const calls: string[] = [];

@Injectable()
class Shop {
  constructor(private readonly work: Work) {}

  @Locked('order:<id>')
  pay(id: string): Promise<Outcome> {
    return this.work.on(id);
  }

  @OncePerKey('webhook:<id>', { within: '1h' })
  async receive(id: string): Promise<void> {
    calls.push(`webhook ${id}`);
  }
}

@Injectable()
class Background {
  @Cron('* * * * * *')
  @OncePerTick()
  async count(): Promise<void> {
    calls.push(`tick ${currentLease()?.key ?? 'unlocked'}`);
  }

  @JobHandler('export')
  async export(): Promise<void> {
    throw new Error('planned failure');
  }

  @OnJobFailed()
  async alert({ job, outcome }: JobRecord): Promise<void> {
    calls.push(`alert ${job} ${outcome}`);
  }

  @Consumes('mail')
  async send({ data }: Message<string>): Promise<void> {
    calls.push(`mail ${data}`);
  }

  @OnEvent('asked')
  isInsideLock(): boolean {
    return currentLease() !== undefined;
  }

  @OnElected('feed')
  async follow(): Promise<void> {
    calls.push('elected');
  }
}

@Controller()
class Api {
  constructor(
    private readonly shop: Shop,
    private readonly events: EventEmitter2,
    private readonly jobs: JobService,
    private readonly queues: QueueService,
  ) {}

  @Post('orders/:id/pay')
  pay(@Param('id') id: string): Promise<Outcome> {
    return this.shop.pay(id);
  }

  /** Emits under a lock, and returns whether the listener started inside it. */
  @Post('events')
  @Locked('events')
  async emit(): Promise<{ readonly isInsideLock: boolean }> {
    const [isInsideLock] = (await this.events.emitAsync('asked')) as [boolean];
    return { isInsideLock };
  }

  @Post('webhooks/:id')
  async receive(@Param('id') id: string): Promise<object> {
    await this.shop.receive(id);
    return {};
  }

  @Post('background')
  async startBackgroundWork(): Promise<object> {
    await this.jobs.schedule('export:1', { handler: 'export', at: new Date() });
    await this.queues.push('mail', 'ada');
    return {};
  }

  @Get('calls')
  calls(): readonly string[] {
    return calls;
  }

  @Get('telemetry')
  telemetry(): readonly string[] {
    return observe.batches;
  }
}

// The ORMs are slow to load.
const orms = serverUrl.startsWith('postgres') ? [(await import('./observe-orms.js')).OrmModule] : [];

await serveReplica(
  {
    imports: [
      observe.module,
      EventEmitterModule.forRoot(),
      ScheduleModule.forRoot(),
      QueueModule.forRoot(),
      ...orms,
    ],
    controllers: [Api],
    providers: [Shop, Background],
  },
  undefined,
  {},
  { instrument: observe.instrument },
);
