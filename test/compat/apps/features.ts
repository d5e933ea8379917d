/** An application that stores messages, signals, latches, counters and job records on command. */
import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobService, OncePerTick } from 'nestjs-interlock';
import {
  BarrierService,
  CounterService,
  LatchModule,
  LatchService,
  type BarrierOptions,
} from 'nestjs-interlock/latches';
import {
  QueueModule,
  QueueService,
  type Message,
  type PushOptions,
  type TakeOptions,
} from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { hasMessaging } from './messaging.js';
import { connect, kind, lockModule, serve } from './runtime.js';

/** Rare enough that the jobs run only when triggered. */
const LEAP_DAY = '0 3 29 2 *';

@Injectable()
class Reports {
  @Cron(LEAP_DAY, { timeZone: 'Europe/Berlin' })
  @OncePerTick()
  succeeding(): void {}

  @Cron(LEAP_DAY)
  @OncePerTick()
  failing(): void {
    throw new Error('out of paper');
  }

  @Cron(LEAP_DAY)
  @OncePerTick({ retry: { times: 1, backoff: '1h' } })
  retrying(): void {
    throw new Error('out of ink');
  }
}

@Module({
  imports: [
    lockModule,
    ScheduleModule.forRoot(),
    ...(hasMessaging(kind) ? [QueueModule.forRoot(), SignalModule.forRoot()] : []),
    LatchModule.forRoot(),
  ],
  providers: [Reports],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['fatal'], abortOnError: false });
const latches = app.get(LatchService);
const barriers = app.get(BarrierService);
const counters = app.get(CounterService);
const jobs = app.get(JobService);

function messagingCommands() {
  const queues = app.get(QueueService);
  const signals = app.get(SignalService);
  const inFlight = new Map<string, Message>();
  return {
    push: queues.push.bind(queues),
    pushInTransaction: async (
      end: 'COMMIT' | 'ROLLBACK',
      queue: string,
      data: unknown,
      options?: PushOptions,
    ) => {
      const transaction = await connect();
      try {
        await transaction.query('BEGIN', []);
        const pushed = await queues.push(queue, data, { ...options, transaction });
        await transaction.query(end, []);
        return pushed;
      } finally {
        await transaction.end();
      }
    },
    take: async (queue: string, options?: TakeOptions) => {
      const message = await queues.take(queue, { wait: '20s', ...options });
      if (!message) throw new Error(`No message in ${queue}.`);
      const { id, data, key, deliveries, fence, death } = message;
      inFlight.set(id, message);
      return { id, data, key, deliveries, fence, death };
    },
    ack: async (id: string) => inFlight.get(id)?.ack(),
    reject: async (id: string, reason: string) => inFlight.get(id)?.reject(reason),
    inspectQueue: queues.inspect.bind(queues),
    pauseQueue: queues.pause.bind(queues),
    resumeQueue: queues.resume.bind(queues),
    redrive: queues.redrive.bind(queues),
    // Not bound, because 0.1b lacks these methods.
    listDead: (queue: string) => queues.listDead(queue),
    retryDead: (queue: string, id: string) => queues.retryDead(queue, id),
    deleteDead: (queue: string, id: string) => queues.deleteDead(queue, id),
    broadcast: signals.broadcast.bind(signals),
    unicast: signals.unicast.bind(signals),
    waitForSignal: (name: string) => signals.wait(name, { timeout: '20s' }),
  };
}

const commands = {
  ...(hasMessaging(kind) && messagingCommands()),
  openLatch: latches.open.bind(latches),
  countDown: latches.countDown.bind(latches),
  inspectLatch: latches.inspect.bind(latches),
  waitForLatch: (name: string) => latches.wait(name, { timeout: '20s' }),
  waitAtBarrier: (name: string, options?: Partial<BarrierOptions>) =>
    barriers.wait(name, { parties: 2, timeout: '20s', ...options }),
  add: counters.add.bind(counters),
  getCounter: counters.get.bind(counters),
  reserveIds: counters.reserve.bind(counters),
  listJobs: jobs.list.bind(jobs),
  runs: jobs.runs.bind(jobs),
  trigger: jobs.trigger.bind(jobs),
  cancel: jobs.cancel.bind(jobs),
  pauseJob: jobs.pause.bind(jobs),
  resumeJob: jobs.resume.bind(jobs),
};
export type FeatureCommands = typeof commands & ReturnType<typeof messagingCommands>;

serve(commands);
