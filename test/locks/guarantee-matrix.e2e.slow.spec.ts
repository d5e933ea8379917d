import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { setImmediate as nextTick } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { Injectable, Logger, Scope, UseInterceptors } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { defer, isObservable, lastValueFrom } from 'rxjs';
import {
  currentLease,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  OncePerTick,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

const DECORATORS: Record<string, () => MethodDecorator[]> = {
  using: () => [],
  interceptor: () => [UseInterceptors(LockInterceptor.on('k'))],
  Locked: () => [Locked('k')],
  LeaderOnly: () => [LeaderOnly()],
  // disabled, so that the test decides when it fires
  OncePerTick: () => [Cron('* * * * * *', { disabled: true }), OncePerTick()],
  Sharded: () => [Sharded({ group: 'g', shards: 1 }) as MethodDecorator],
  Consumes: () => [Consumes('q')],
  OnSignal: () => [OnSignal('s')],
};
const ENTRIES = [
  ...Object.keys(DECORATORS),
  'LeaderOnly+Locked',
  'OncePerTick+Locked',
  'Consumes+Locked',
  'Consumes+LeaderOnly',
  'OnSignal+Locked',
];

const RESULTS = {
  value: (work: () => number) => work(),
  Promise: (work: () => number) => nextTick().then(work),
  Observable: (work: () => number) => defer(() => nextTick().then(work)),
  stream: (work: () => number) =>
    new Readable({
      read() {
        void nextTick()
          .then(work)
          .then(() => this.push(null));
      },
    }),
};

interface Cell {
  readonly entry: string;
  readonly result: keyof typeof RESULTS;
  readonly scope: 'DEFAULT' | 'REQUEST';
  readonly moment: 'startup' | 'running' | 'shutdown';
}

const CELLS = ENTRIES.flatMap((entry) =>
  (['value', 'Promise', 'Observable', 'stream'] as const).flatMap((result) =>
    (['DEFAULT', 'REQUEST'] as const).flatMap((scope) =>
      (['startup', 'running', 'shutdown'] as const).map((moment) => ({ entry, result, scope, moment })),
    ),
  ),
);

/** The report that a cell must produce; undefined if it must run under its guarantee. */
function expectedReport({ entry, result, moment }: Cell): RegExp | undefined {
  if (moment === 'shutdown') {
    if (entry.includes('Consumes')) return /still queued/;
    if (entry.includes('OnSignal')) return /0 receivers/;
    if (/LeaderOnly|OncePerTick|Sharded/.test(entry)) return /skipped/;
  }
  // Only the caller of a handler is certain to subscribe to an Observable that the method does not declare.
  if (result === 'Observable' && !/interceptor|Consumes|OnSignal/.test(entry)) return /an Observable/;
  if (result === 'stream' && /using|LeaderOnly|OncePerTick|Sharded/.test(entry)) return /a stream/;
  return undefined;
}

let server: RedisServer;
beforeAll(async () => {
  server = await RedisServer.start();
});
afterAll(() => server.stop());
afterEach(() => void jest.restoreAllMocks());

describe.each(variants(['Redis', 'memory']))('on %s', (backend) => {
  test.each(CELLS)(
    '$entry returning $result, $scope scope, at $moment: guarded or reported',
    async (cell) => {
      const { entry, result, scope, moment } = cell;
      const runs: boolean[] = [];
      const reports: string[] = [];
      jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void reports.push(String(line)));

      @Injectable({ scope: Scope[scope] })
      class Subject {
        run(argument?: unknown): unknown {
          const lease = currentLease();
          return RESULTS[result](() => {
            if (entry === 'Sharded') return runs.push((argument as Shard[])[0]?.signal.aborted === false);
            const isAcknowledged = entry.includes('Consumes') && (argument as { ended: boolean }).ended;
            return runs.push(
              !isAcknowledged && (['Consumes', 'OnSignal'].includes(entry) || lease?.held === true),
            );
          });
        }
      }
      const decorators = entry.split('+').flatMap((name) => DECORATORS[name]?.() ?? []);
      const { prototype } = Subject;
      Object.defineProperty(
        prototype,
        'run',
        Reflect.decorate(decorators, prototype, 'run', Object.getOwnPropertyDescriptor(prototype, 'run')),
      );

      async function call(): Promise<unknown> {
        if (entry.includes('OnSignal'))
          return reports.push(`${await app.get(SignalService).broadcast('s')} receivers`);
        if (entry.includes('Consumes')) {
          const queues = app.get(QueueService);
          await queues.push('q', 1);
          return (
            moment === 'shutdown' && (await queues.pop('q', { wait: '30s' })) && reports.push('still queued')
          );
        }
        const subject = await app.resolve(Subject);
        if (entry === 'using') return app.get(LockService).using('k', () => subject.run());
        if (entry !== 'interceptor') return subject.run();
        return app.get(ExternalContextCreator).create(subject, Reflect.get(subject, 'run'), 'run')();
      }

      async function trigger(now: Cell['moment']): Promise<void> {
        if (now !== moment) return;
        try {
          const returned = await call();
          if (isObservable(returned)) await lastValueFrom(returned);
          if (returned instanceof Readable) await returned.toArray();
        } catch (error) {
          reports.push(String(error));
        }
      }

      @Injectable()
      class Lifecycle {
        @Cron('* * * * * *', { disabled: true }) unrelatedJob(): void {}

        onApplicationBootstrap(): Promise<void> {
          return trigger('startup');
        }

        onModuleDestroy(): Promise<void> {
          return trigger('shutdown');
        }
      }

      const app = await Test.createTestingModule({
        imports: [
          LockModule.forRoot({
            backend: backend === 'memory' ? memory() : redis(server.url),
            prefix: randomUUID(),
            callTimeout: '20s',
          }),
          ...(entry.includes('OncePerTick') ? [ScheduleModule.forRoot()] : []),
          ...(entry.includes('Consumes') ? [QueueModule.forRoot()] : []),
          ...(entry.includes('OnSignal') ? [SignalModule.forRoot()] : []),
        ],
        providers: [Subject, Lifecycle],
      }).compile();
      app.get(LockService).events$.subscribe(({ type }) => reports.push(type));
      const report = expectedReport(cell);
      try {
        await app.init();
        await trigger('running');
        if (moment !== 'shutdown' && /Consumes|OnSignal/.test(entry))
          await until(() => runs.length > 0 || report?.test(reports.join('\n')) === true, 'the handler runs');
      } finally {
        await app.close();
      }
      expect({ runs, reports: reports.join('\n') }).toMatchObject(
        report ? { reports: expect.stringMatching(report) } : { runs: [true] },
      );
    },
  );
});
