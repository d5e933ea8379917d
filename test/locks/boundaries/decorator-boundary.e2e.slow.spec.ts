import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, describe, expect, test } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { defer, isObservable, lastValueFrom, Observable } from 'rxjs';
import {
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
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { Gate } from '../../support/gate.js';
import { until } from '../../support/until.js';

const HOLD = { holdUntil: 'request' } as const;
const YEARLY = '0 0 1 1 *';

let app: TestingModule;
/** Per run, whether the key was still locked after its call had returned; or the error. */
let outcomes: unknown[];
afterEach(() => app.close());

async function isLocked(): Promise<boolean> {
  return (await app.get(LockService).inspect('stock')) !== null;
}

async function work(): Promise<void> {
  try {
    await app.get(LockService).using('stock', HOLD, () => undefined);
    await nextTurn();
    outcomes.push(await isLocked());
  } catch (error) {
    outcomes.push(error);
  }
}

async function start(decorators: MethodDecorator[], body: () => unknown): Promise<() => Promise<unknown>> {
  @Injectable()
  class Subject {
    run(): unknown {
      return body();
    }
  }
  const { prototype } = Subject;
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'run');
  Object.defineProperty(prototype, 'run', Reflect.decorate(decorators, prototype, 'run', descriptor));
  outcomes = [];
  app = await Test.createTestingModule({
    imports: [LockModule.forRoot(), ScheduleModule.forRoot(), QueueModule.forRoot(), SignalModule.forRoot()],
    providers: [Subject],
  })
    .setLogger({ log() {}, warn() {}, error() {} })
    .compile();
  await app.init();
  return async () => {
    const result = await app.get(Subject).run();
    return isObservable(result) ? lastValueFrom(result) : result;
  };
}

async function runRegistered(handler: () => Promise<void>): Promise<void> {
  await app.get(JobService).register('job', { cron: YEARLY }, handler);
  await app.get(JobService).trigger('job');
}

async function resign(): Promise<void> {
  await app.get(LeaderService).waitForLeadership();
  await app.get(LeaderService).resign();
}

interface Entry {
  readonly decorators?: () => MethodDecorator[];
  readonly body?: () => unknown;
  /** Default: calls the method. */
  readonly trigger?: () => unknown;
}

const everySecond = (): MethodDecorator => Cron('* * * * * *', { disabled: true });
const sharded = (): MethodDecorator => Sharded({ group: 'g', shards: 1 }) as MethodDecorator;

const ENTRIES: Record<string, Entry> = {
  '@OncePerTick': { decorators: () => [everySecond(), OncePerTick()] },
  'a scheduled @Locked method': { decorators: () => [everySecond(), Locked('job')] },
  'a scheduled @Locked method that uses the option itself': {
    decorators: () => [everySecond(), Locked('stock', HOLD)],
  },
  '@LeaderOnly': { decorators: () => [LeaderOnly()] },
  '@LeaderOnly with a declared Observable': {
    decorators: () => [LeaderOnly(), Reflect.metadata('design:returntype', Observable)],
    body: () => defer(work),
  },
  '@LeaderOnly on a handler with an undeclared Observable': {
    decorators: () => [OnSignal('s'), LeaderOnly()],
    body: () => defer(work),
    trigger: async () => {
      await app.get(LeaderService).waitForLeadership();
      await app.get(SignalService).broadcast('s');
    },
  },
  'LeaderService.wrap': { trigger: () => app.get(LeaderService).wrap(work)() },
  '@Sharded': { decorators: () => [sharded()] },
  'a registered job': { trigger: () => runRegistered(work) },
  '@OnJobFailed': {
    decorators: () => [OnJobFailed()],
    trigger: () => runRegistered(() => Promise.reject(new Error('failed'))),
  },
  '@OnElected': { decorators: () => [OnElected()], trigger: () => undefined },
  '@OnDeposed': { decorators: () => [OnDeposed()], trigger: resign },
  '@Consumes': { decorators: () => [Consumes('q')], trigger: () => app.get(QueueService).push('q', 1) },
  '@OnSignal': { decorators: () => [OnSignal('s')], trigger: () => app.get(SignalService).broadcast('s') },
};

describe("the boundary of holdUntil: 'request'", () => {
  test.each(Object.entries(ENTRIES))('is %s', async (_, { decorators, body = work, trigger }) => {
    const call = await start(decorators?.() ?? [], body);
    await (trigger ?? call)();
    await until(() => outcomes.length > 0, 'the method has run');
    expect(outcomes[0]).toBe(true);
    await until(async () => !(await isLocked()), 'the lock is released');
  });

  test.each([
    ['@LeaderOnly', LeaderOnly],
    ['@Sharded', sharded],
  ])("remains the caller's around %s, because the caller may commit later", async (_, decorator) => {
    const call = await start([decorator()], work);
    const isLockedAtCommit = await app.get(LockService).scope(async () => {
      await call();
      await work();
      return isLocked();
    });
    expect([...outcomes, isLockedAtCommit, await isLocked()]).toEqual([true, true, true, false]);
  });

  test("is the decorated method once it has outlived its caller's", async () => {
    const started = new Gate();
    const callerEnded = new Gate();
    const call = await start([LeaderOnly()], () => {
      started.open();
      return callerEnded.opened.then(work);
    });
    let running: Promise<unknown> | undefined;
    await app.get(LockService).scope(() => {
      running = call();
      return started.opened;
    });
    callerEnded.open();
    await running;
    expect([...outcomes, await isLocked()]).toEqual([true, false]);
  });

  test('is not an unscheduled @Locked method, whose caller may commit later', async () => {
    const call = await start([Locked('other')], work);
    await call();
    expect(String(outcomes[0])).toContain('locks.scope(');
  });
});
