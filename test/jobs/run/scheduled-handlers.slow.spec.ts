import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import {
  BadRequestException,
  Controller,
  Module,
  Post,
  type INestApplication,
  type INestApplicationContext,
  type Type,
} from '@nestjs/common';
import { ExternalContextCreator, NestFactory } from '@nestjs/core';
import { EventPattern, MessagePattern } from '@nestjs/microservices';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { SubscribeMessage } from '@nestjs/websockets';
import {
  JobService,
  LeaderOnly,
  LeaderService,
  Locked,
  LockModule,
  OncePerTick,
  OnJobFailed,
  Sharded,
  type OncePerTickOptions,
} from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { wrapTransparently } from '../../../lib/nest/methods/method-wrapper.js';
import { until } from '../../support/until.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const JOB = 'Job.run';
const GUARDS: [string, () => MethodDecorator][] = [
  ['@Locked', () => Locked('job')],
  ['@LeaderOnly', () => LeaderOnly()],
  ['@OncePerTick', () => OncePerTick()],
  ['@Sharded', () => Sharded({ group: 'g', shards: 1 }) as MethodDecorator],
];

type Job = Type<{ run(): Promise<unknown> }>;

/** Calls the method as Nest's transports call a handler. */
function request(app: INestApplicationContext, type: Job): Promise<unknown> {
  const instance = app.get(type);
  return app.get(ExternalContextCreator).create(instance, Reflect.get(instance, 'run'), 'run')();
}

describe('an HTTP request to a route that is also a job', () => {
  async function listen(controller: Type, alerts: string[]): Promise<INestApplication> {
    class Alerts {
      @OnJobFailed()
      alert({ job }: { job: string }): void {
        alerts.push(job);
      }
    }
    const module = await Test.createTestingModule({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ callTimeout: '5s' })],
      controllers: [controller],
      providers: [Alerts],
    }).compile();
    const app = module.createNestApplication({ logger: false });
    await app.listen(0, '127.0.0.1');
    return app;
  }

  it.each(GUARDS)(
    'runs under %s whether or not the job is paused, and is no run of it',
    async (_name, guard) => {
      const alerts: string[] = [];
      let calls = 0;
      const controller = providerWith([Post('sync'), Cron('0 0 29 2 *'), guard()], () => {
        if (++calls === 1) throw new BadRequestException();
      }) as Job;
      Controller()(controller);
      const app = await listen(controller, alerts);
      try {
        const jobs = app.get(JobService);
        const post = async () => (await fetch(`${await app.getUrl()}/sync`, { method: 'POST' })).status;
        await until(async () => (await jobs.list()).length > 0, 'the job is recorded');
        const refused = await post();
        await jobs.pause(JOB);
        expect([refused, await post(), await post(), calls]).toEqual([400, 201, 201, 3]);
        expect(await jobs.runs(JOB)).toEqual([]);
      } finally {
        await app.close();
      }
      expect(alerts).toEqual([]);
    },
  );
});

describe("a tick of a handler under Nest's instrument option", () => {
  const anonymous: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as () => unknown;
    descriptor.value = function (this: object) {
      return method.call(this);
    };
  };

  it('is a run of its job, also above a decorator that renames the method', async () => {
    const causes: unknown[] = [];
    const Job = providerWith([Post(), Cron('* * * * * *'), OncePerTick(), anonymous], () =>
      causes.push(app.get(JobService).current?.cause),
    ) as Job;
    // like a tracer, it hands out a new wrapper of the method at each read
    const instanceDecorator = (instance: unknown): unknown =>
      instance instanceof Job
        ? new Proxy(instance, {
            get: (target, key): unknown =>
              key === 'run'
                ? wrapTransparently(Reflect.get(target, key), () => target.run())
                : Reflect.get(target, key),
          })
        : instance;
    @Module({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ callTimeout: '5s' })],
      providers: [Job],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, {
      logger: false,
      instrument: { instanceDecorator },
    });
    try {
      await until(() => causes.length > 0, 'a tick has run');
    } finally {
      await app.close();
    }
    expect(causes[0]).toBe('cron');
  });
});

describe('a scheduled method that is also a handler', () => {
  const fixture = new ClusterFixture();

  it.each<[string, MethodDecorator]>([
    ['@MessagePattern', MessagePattern('sync')],
    ['@EventPattern', EventPattern('sync')],
    ['@SubscribeMessage', SubscribeMessage('sync')],
  ])('is called by %s during a pause, but not by its timer', async (_name, handler) => {
    const Job = providerWith([handler, Interval(5_000), Locked('job')], () =>
      fixture.ran.push('call'),
    ) as Job;
    const { app, jobs } = await fixture.start(() => [Job]);
    await fixture.cluster.finish(jobs.pause(JOB));
    await fixture.pass(11_000);
    await fixture.cluster.finish(request(app, Job));
    expect(fixture.ran).toEqual(['call']);
  });

  it.each(GUARDS)('still runs each tick and trigger once under %s, with a record', async (_name, guard) => {
    const start = () =>
      fixture.start((one) => [
        providerWith([Post(), Cron('0 * * * * *'), guard()], () =>
          fixture.ran.push(`${one.jobs.current?.cause}`),
        ),
      ]);
    const [{ jobs }] = [await start(), await start()];
    await fixture.until('03:00:05');
    await fixture.cluster.finish(jobs.trigger(JOB));
    await fixture.pass(5_000);
    expect(fixture.ran).toEqual(['cron', 'manual']);
  });

  it('runs each tick once under @OncePerTick if a timer of the application calls it', async () => {
    const start = async (): Promise<void> => {
      const Job = providerWith([Post(), Cron('0 * * * * *'), OncePerTick()], () =>
        fixture.ran.push('tick'),
      ) as Job;
      const { app } = await fixture.start(() => [
        Job,
        providerWith([Cron('0 * * * * *')], () => app.get(Job).run(), 'Caller'),
      ]);
    };
    await start();
    await start();
    await fixture.until('03:00:05');
    expect(fixture.ran).toEqual(['tick']);
  });

  it.each([
    ['warns of a request that hangs', 'disabled', hang, 1],
    ['warns of a request that hangs', 'stopped', hang, 1],
    ['does not warn of a request that ends', 'disabled', () => 'ok', 0],
  ])('%s where its timer is %s', async (_name, state, work, count) => {
    const cron = Cron('0 * * * * *', { name: 'job', disabled: state === 'disabled' });
    const Job = providerWith([Post(), cron, OncePerTick({ overlap: 'skip' })], work) as Job;
    const { app } = await fixture.start(() => [Job]);
    void request(app, Job);
    await fixture.pass(1_000);
    await app.get(SchedulerRegistry).getCronJob('job').stop();
    await fixture.pass(660_000);
    expect(fixture.logged.filter((line) => line.includes("holds up the job's ticks"))).toHaveLength(count);
  });

  it('rejects a request under @LeaderOnly on a follower', async () => {
    const Job = providerWith([Post(), Cron('0 0 29 2 *'), LeaderOnly()], () => 'ran') as Job;
    await fixture.start(() => [Job]);
    const { app } = await fixture.start(() => [Job]);
    expect(await fixture.cluster.finish(request(app, Job).catch((error: unknown) => error))).toMatchObject({
      name: 'NotLeaderError',
    });
  });

  it('rejects a request that still waits for an earlier one at shutdown', async () => {
    const Job = providerWith([Post(), Cron('0 0 29 2 *'), OncePerTick({ overlap: 'skip' })], hang) as Job;
    const one = await fixture.start(() => [Job]);
    void request(one.app, Job);
    await fixture.pass(1_000);
    const waiting = request(one.app, Job).catch((error: unknown) => error);
    await fixture.pass(1_000);
    await fixture.cluster.stop(one);
    expect(await waiting).toMatchObject({ name: 'LockUnavailableError' });
  });

  it('takes a later call from the async context of a finished request for a tick', async () => {
    let inRequest: ReturnType<typeof AsyncLocalStorage.snapshot> | undefined;
    const Job = providerWith([Post(), Cron('0 0 29 2 *'), Locked('job')], () => {
      inRequest ??= AsyncLocalStorage.snapshot();
      fixture.ran.push('call');
    }) as Job;
    const { app, jobs } = await fixture.start(() => [Job]);
    await fixture.cluster.finish(jobs.pause(JOB));
    await fixture.cluster.finish(request(app, Job));
    await fixture.cluster.finish(inRequest!(() => app.get(Job).run()));
    expect(fixture.ran).toEqual(['call']);
  });

  it.each([
    ["overlap: 'skip'", () => OncePerTick({ overlap: 'skip' })],
    ['@Locked', () => Locked('job')],
  ])('makes requests wait for each other under %s', async (_name, guard) => {
    let Job!: Job;
    const { app } = await fixture.start((one) => [
      (Job = providerWith([Post(), Cron('0 0 29 2 *'), guard()], async () => {
        fixture.ran.push('start');
        await sleep(one, 1_000);
        fixture.ran.push('end');
      }) as Job),
    ]);
    await fixture.cluster.finish(Promise.all([request(app, Job), request(app, Job)]));
    expect(fixture.ran).toEqual(['start', 'end', 'start', 'end']);
  });
});

describe("the signal of a request to a job's method", () => {
  const fixture = new ClusterFixture();

  /** Returns five seconds into a request that never ends. */
  async function begin(...guards: MethodDecorator[]) {
    let signal: AbortSignal | undefined;
    const Job = providerWith([Post(), Cron('0 0 29 2 *'), ...guards], () => {
      signal = one.jobs.current?.signal;
      return hang();
    }) as Job;
    const one: Instance = await fixture.start(() => [Job]);
    await fixture.pass(5_000);
    void request(one.app, Job);
    await fixture.pass(5_000);
    expect(signal?.aborted).toBe(false);
    return { one, signal: signal! };
  }

  it.each(GUARDS)('aborts under %s when its lock is lost', async (_name, guard) => {
    const { one, signal } = await begin(guard());
    one.network.conditions = () => 'lost';
    await fixture.pass(600_000);
    expect(signal.aborted).toBe(true);
  });

  it.each(GUARDS)('aborts under %s at the end of shutdownTimeout', async (_name, guard) => {
    const { one, signal } = await begin(guard());
    const closingMs = Date.now();
    let abortedMs = 0;
    signal.addEventListener('abort', () => (abortedMs = Date.now()));
    await fixture.cluster.stop(one);
    expect([abortedMs - closingMs, fixture.reported]).toEqual([5_000, []]);
  });

  it.each<[string, MethodDecorator[]]>([
    ['@Locked', [Locked('job', { atMost: '8s' })]],
    ['@OncePerTick', [OncePerTick({ atMost: '8s' })]],
    ['a decorator between two others', [LeaderOnly(), OncePerTick({ atMost: '8s' }), Locked('job')]],
    ['the innermost decorator', [LeaderOnly(), OncePerTick(), Locked('job', { atMost: '8s' })]],
  ])('aborts at the atMost of %s', async (_name, guards) => {
    const { signal } = await begin(...guards);
    await fixture.pass(4_000);
    expect([String(signal.reason), fixture.reported]).toEqual([expect.stringContaining('atMost'), []]);
  });

  it('aborts when its leader resigns', async () => {
    const { one, signal } = await begin(LeaderOnly(), OncePerTick());
    void one.app.get(LeaderService).resign();
    await fixture.pass(1_000);
    expect(signal.aborted).toBe(true);
  });
});

describe.each([true, false])("a request that holds a job's overlap lock (records: %s)", (records) => {
  const fixture = new ClusterFixture({ records });

  it.each<[string, OncePerTickOptions, number, number]>([
    ['is reported once if it hangs', { overlap: 'skip' }, 600_000, 1],
    ['is reported once if it hangs', { overlap: 'queue' }, 600_000, 1],
    ['is reported once if it hangs', { overlap: 'skip', atMost: '2m' }, 600_000, 1],
    ['is not reported within its atMost', { overlap: 'skip', atMost: '2m' }, 110_000, 0],
    ['is not reported for two ticks', { overlap: 'skip' }, 45_000, 0],
  ])('%s, with %j', async (_name, options, lastsMs, alerts) => {
    const Job = providerWith([Post(), Cron('*/20 * * * * *'), OncePerTick(options)], () =>
      sleep(one, fixture.ran.push('call') === 1 ? lastsMs : 0),
    ) as Job;
    const one: Instance = await fixture.start(() => [Job]);
    void request(one.app, Job);
    await fixture.pass(180_000);
    expect(fixture.reported).toEqual(Array(alerts).fill(`${JOB} skipped blocked`));
  });
});
