import { Injectable, type INestApplicationContext, type Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  LockModule,
  OncePerTick,
  OnDeposed,
  OnElected,
  OnJobFailed,
  Sharded,
  type JobContext,
  type JobRecord,
  type LockModuleOptions,
  type Shard,
} from 'nestjs-interlock';
import { LatchModule } from 'nestjs-interlock/latches';
import { Consumes, QueueModule, type Message } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, type Signal } from 'nestjs-interlock/signals';
import { systemClock } from '../../../../lib/common/time/clock.js';
import { retry } from '../../../../lib/common/time/retry.js';

/** The period of every recurring job. */
export const TICK_MS = 2_000;
export const SHARDS = 2;
const PATTERN = `*/${TICK_MS / 1_000} * * * * *`;

/** The features that a backend supports besides locks, elections and scheduled jobs. */
export type Support = 'locks' | 'documents' | 'all';

/** Everything that the instances of the application have done. */
export class Journal {
  /** The ticks that have run, by kind of job. */
  readonly ticks = new Map<string, number[]>();
  /** The signals of the long job, stored job and message, once per start. */
  readonly longWork = new Map<string, AbortSignal[]>();
  readonly messages: unknown[] = [];
  readonly signals: unknown[] = [];
  readonly leadership: string[] = [];
  readonly failures: string[] = [];
  finish!: () => void;
  private readonly finished = new Promise<void>((resolve) => {
    this.finish = resolve;
  });

  /** Jobs without records have no tick. */
  addTick(kind: string, tick = new Date(Date.now() - (Date.now() % TICK_MS))): void {
    this.ticks.set(kind, [...(this.ticks.get(kind) ?? []), tick.getTime()]);
  }

  /** Resolves at `finish`. */
  work(kind: string, signal: AbortSignal): Promise<void> {
    this.longWork.set(kind, [...(this.longWork.get(kind) ?? []), signal]);
    return this.finished;
  }
}

@Injectable()
class Scheduled {
  constructor(
    private readonly journal: Journal,
    private readonly jobs: JobService,
  ) {}

  @Cron(PATTERN)
  @OncePerTick()
  async once(): Promise<void> {
    this.journal.addTick('once', this.jobs.current?.tick);
  }

  @Cron(PATTERN)
  @LeaderOnly()
  async led(): Promise<void> {
    this.journal.addTick('leader', this.jobs.current?.tick);
  }

  @OnElected()
  elected(): void {
    this.journal.leadership.push('elected');
  }

  @OnDeposed()
  deposed(): void {
    this.journal.leadership.push('deposed');
  }

  @OnJobFailed()
  failed({ id, outcome, error }: JobRecord): void {
    this.journal.failures.push(`${id} ${outcome}: ${error}`);
  }
}

@Injectable()
class Recorded {
  constructor(
    private readonly journal: Journal,
    private readonly jobs: JobService,
  ) {}

  @Cron(PATTERN)
  @Sharded({ group: 'rows', shards: SHARDS })
  async sharded(shards: readonly Shard[]): Promise<void> {
    for (const { index } of shards) this.journal.addTick(`shard ${index}`, this.jobs.current?.tick);
  }

  @JobHandler('tick')
  async stored({ tick }: JobContext): Promise<void> {
    this.journal.addTick('stored', tick);
  }

  @JobHandler('long')
  long({ signal }: JobContext): Promise<void> {
    return this.journal.work('stored job', signal);
  }
}

@Injectable()
class Messaging {
  constructor(private readonly journal: Journal) {}

  @Consumes('short')
  async short({ data }: Message): Promise<void> {
    this.journal.messages.push(data);
  }

  @Consumes('long')
  long({ signal }: Message): Promise<void> {
    return this.journal.work('message', signal);
  }

  @OnSignal('news')
  async news({ data }: Signal): Promise<void> {
    this.journal.signals.push(data);
  }
}

/** Starts one instance of an application that uses every supported feature, and sets no duration. */
export async function startInstance(
  journal: Journal,
  support: Support,
  options: LockModuleOptions,
): Promise<INestApplicationContext> {
  const imports = [LockModule.forRoot({ prefix: 'shop', ...options }), ScheduleModule.forRoot()];
  const providers: Provider[] = [{ provide: Journal, useValue: journal }, Scheduled];
  if (support !== 'locks') {
    imports.push(LatchModule.forRoot());
    providers.push(Recorded);
  }
  if (support === 'all') {
    imports.push(QueueModule.forRoot(), SignalModule.forRoot());
    providers.push(Messaging);
  }
  const module = await Test.createTestingModule({ imports, providers }).compile();
  return module.init();
}

/** Schedules the recurring stored job. */
export function scheduleStoredTicks(app: INestApplicationContext): Promise<void> {
  return persist(() => app.get(JobService).schedule('ticks', { handler: 'tick', cron: PATTERN }));
}

/** Repeats an idempotent call that sets a test up, because a first write to a busy server can exceed `callTimeout`. */
export function persist<T>(call: () => Promise<T>): Promise<T> {
  return retry({ clock: systemClock, backoff: { initialMs: 200, maxMs: 1_000 }, budgetMs: 30_000 }, call);
}
