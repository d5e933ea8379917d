/**
 * A child process with two instances of an application with default settings. The caller sends steady traffic through
 * every feature, and the listener has only handlers. The process answers each message with a {@link Report}, and the
 * first message starts the traffic.
 */
import 'reflect-metadata';
import { promiseHooks } from 'node:v8';
import { Injectable, Module, type INestApplicationContext, type Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  LockModule,
  LockService,
  OncePerTick,
  Sharded,
  type Shard,
  type JobContext,
} from '../../../lib/index.js';
import { BarrierService, CounterService, LatchModule, LatchService } from '../../../lib/latches/index.js';
import { Consumes, QueueModule, QueueService, type Message } from '../../../lib/queues/index.js';
import { OnSignal, SignalModule, SignalService, type Signal } from '../../../lib/signals/index.js';
import type { Support } from '../matrix/defaults/full-app.js';
import { CLIENTS, type ClientName, type Connect } from './clients.js';

export interface ApplicationPlan {
  readonly client: ClientName;
  readonly support: Support;
  readonly callerUrls: readonly string[];
  readonly listenerUrls: readonly string[];
}

export interface Report {
  /** By feature, when its latest successful work was requested; 0 if there was none. */
  readonly workedAtMs: Readonly<Record<string, number>>;
  readonly lastErrors: Readonly<Record<string, string>>;
  /** By feature, the longest that a call was pending. Counted in call intervals, so a slow machine adds nothing. */
  readonly pendingMs: Readonly<Record<string, number>>;
  /** The time between two calls of one feature. */
  readonly cycleMs: number;
  readonly calls: number;
  readonly createdPromises: number;
  /** The number of signals that were sent successfully and have not arrived. */
  readonly missedSignals: number;
  readonly hasWarnedOfMissedSignals: boolean;
  /** Only in response to 'measure', which collects garbage. `promises` counts those that remain. */
  readonly memory?: { readonly promises: number; readonly heapBytes: number };
}

type Calls = Record<string, (name: string) => Promise<unknown>>;

const CALL_INTERVAL_MS = 200;
const PATTERN = '*/4 * * * * *';
const WAIT = { timeout: '5s' } as const;

const { client, support, callerUrls, listenerUrls } = JSON.parse(process.argv[2]!) as ApplicationPlan;
const workedAtMs: Record<string, number> = {};
const lastErrors: Record<string, string> = {};
const pendingMs: Record<string, number> = {};
const pending = new Set<{ readonly feature: string; ageMs: number }>();
const signals = { sent: new Set<number>(), received: new Set<number>() };
const counts = { calls: 0, createdPromises: 0 };
let promises: WeakRef<object>[] = [];
let hasWarnedOfMissedSignals = false;

function worked(feature: string, atMs = Date.now()): void {
  workedAtMs[feature] = Math.max(workedAtMs[feature] ?? 0, atMs);
}

function expectWork(...features: string[]): void {
  for (const feature of features) worked(feature, 0);
}

@Injectable()
class Schedules {
  constructor() {
    expectWork('@OncePerTick', '@LeaderOnly');
  }

  @Cron(PATTERN)
  @OncePerTick()
  async tick(): Promise<void> {
    worked('@OncePerTick');
  }

  @Cron(PATTERN)
  @LeaderOnly()
  async lead(): Promise<void> {
    worked('@LeaderOnly');
  }
}

@Injectable()
class Shards {
  constructor() {
    expectWork('@Sharded');
  }

  @Cron(PATTERN)
  @Sharded({ group: 'rows', shards: 2 })
  async scan(shards: readonly Shard[]): Promise<void> {
    if (shards.length > 0) worked('@Sharded');
  }
}

@Injectable()
class JobHandlers {
  constructor() {
    expectWork('@JobHandler');
  }

  @JobHandler('remind')
  async remind({ data }: JobContext<number>): Promise<void> {
    worked('@JobHandler', data);
  }
}

@Injectable()
class MessageHandlers {
  constructor() {
    expectWork('@Consumes', '@OnSignal');
  }

  @Consumes('repeated')
  async consume({ data }: Message<number>): Promise<void> {
    worked('@Consumes', data);
  }

  @OnSignal('repeated')
  async receive({ data }: Signal<number>): Promise<void> {
    signals.received.add(data);
    worked('@OnSignal', data);
  }
}

@Module({})
class AppModule {}

function log(line: unknown): void {
  hasWarnedOfMissedSignals ||= /signal/i.test(String(line)) && /missed/.test(String(line));
  if (process.env['STALL_LOG']) console.log(new Date().toISOString(), client, line);
}

async function start(urls: readonly string[], providers: Provider[]): Promise<INestApplicationContext> {
  const connect: Connect = CLIENTS[client];
  const imports = [
    // Many applications start at once, and share their servers.
    LockModule.forRoot({ backend: await connect(...urls), prefix: `app${process.pid}`, startTimeout: '2m' }),
    ScheduleModule.forRoot(),
    ...(support === 'locks' ? [] : [LatchModule.forRoot()]),
    ...(support === 'all' ? [QueueModule.forRoot(), SignalModule.forRoot()] : []),
  ];
  return NestFactory.createApplicationContext(
    { module: AppModule, imports, providers },
    { logger: { log, warn: log, error: log }, abortOnError: false },
  );
}

function lockCalls(app: INestApplicationContext): Calls {
  const locks = app.get(LockService);
  return {
    using: (name) => locks.using(`lock:${name}`, () => 1),
    once: (name) => locks.once(`once:${name}`, { within: '1m' }, () => 1),
    singleFlight: (name) =>
      locks.singleFlight(`load:${name}`, { cached: () => undefined, wait: '5s' }, () => 1),
    health: async () => {
      const health = await locks.health();
      if (health.status === 'down') throw new Error(JSON.stringify(health));
    },
  };
}

function documentCalls(app: INestApplicationContext): Calls {
  const [counters, latches] = [app.get(CounterService), app.get(LatchService)];
  return {
    add: (name) => counters.add(name),
    next: (name) => counters.next(name),
    latch: (name) => latches.open(name, { count: 1 }),
    barrier: (name) => app.get(BarrierService).wait(name, { parties: 1, ...WAIT }),
    schedule: (name) =>
      app.get(JobService).schedule(name, { handler: 'remind', at: new Date(), data: Date.now() }),
  };
}

function messageCalls(app: INestApplicationContext): Calls {
  return {
    push: (name) => app.get(QueueService).push(name, Date.now()),
    take: (name) => app.get(QueueService).take(`empty-${name}`),
    tryWait: (name) => app.get(SignalService).tryWait(`never-${name}`, { timeout: '1s' }),
    broadcast: async (name) => {
      const atMs = Date.now();
      await app.get(SignalService).broadcast(name, atMs);
      if (name === 'repeated') signals.sent.add(atMs);
    },
  };
}

async function track(feature: string, send: () => Promise<unknown>): Promise<void> {
  const call = { feature, ageMs: 0 };
  const atMs = Date.now();
  counts.calls++;
  pending.add(call);
  try {
    await send();
    worked(feature, atMs);
  } catch (error) {
    lastErrors[feature] = String(error);
  }
  pending.delete(call);
}

function sendNext(): void {
  for (const call of pending) {
    call.ageMs += CALL_INTERVAL_MS;
    pendingMs[call.feature] = Math.max(pendingMs[call.feature] ?? 0, call.ageMs);
  }
  const { feature, send } = traffic[counts.calls % traffic.length]!;
  void track(feature, send);
}

function measureMemory(): NonNullable<Report['memory']> {
  globalThis.gc!();
  promises = promises.filter((promise) => promise.deref() !== undefined);
  globalThis.gc!();
  return { promises: promises.length, heapBytes: process.memoryUsage().heapUsed };
}

function report(request: unknown): Report {
  return {
    ...counts,
    cycleMs: traffic.length * CALL_INTERVAL_MS,
    workedAtMs,
    lastErrors,
    pendingMs,
    missedSignals: [...signals.sent].filter(
      (atMs) => atMs < workedAtMs['@OnSignal']! && !signals.received.has(atMs),
    ).length,
    hasWarnedOfMissedSignals,
    ...(request === 'measure' && { memory: measureMemory() }),
  };
}

process.on('disconnect', () => process.exit());
await start(
  listenerUrls,
  { locks: [], documents: [JobHandlers], all: [JobHandlers, MessageHandlers] }[support],
);
const caller = await start(callerUrls, support === 'locks' ? [Schedules] : [Schedules, Shards]);
const calls = {
  ...lockCalls(caller),
  ...(support !== 'locks' && documentCalls(caller)),
  ...(support === 'all' && messageCalls(caller)),
};
const traffic = ['repeated', 'new'].flatMap((kind) =>
  Object.entries(calls).map(([method, send]) => ({
    feature: `${method} (${kind} name)`,
    send: () => send(kind === 'new' ? `name-${counts.calls}` : kind),
  })),
);
expectWork(...traffic.map(({ feature }) => feature));
process.once('message', () => {
  promiseHooks.onInit((promise) => {
    counts.createdPromises++;
    promises.push(new WeakRef(promise));
  });
  setInterval(sendNext, CALL_INTERVAL_MS);
});
process.on('message', (request) => process.send!(report(request)));
process.send!(report('ready'));
