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
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { SubscribeMessage } from '@nestjs/websockets';
import {
  JobService,
  LeaderOnly,
  Locked,
  LockModule,
  OncePerTick,
  OnJobFailed,
  Sharded,
} from 'nestjs-interlock';
import { sleep } from '../../lib/common/timeouts.js';
import { wrapTransparently } from '../../lib/nest/invocation/method-wrapper.js';
import { until } from '../support/until.js';
import { ClusterFixture, hang } from './support/cluster-fixture.js';
import { providerWith } from './support/provider-with.js';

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
    ['@EventPattern', EventPattern('sync') as MethodDecorator],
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
    ['warns of a request that hangs', hang, 1],
    ['does not warn of a request that ends', () => 'ok', 0],
  ])("%s under overlap: 'skip'", async (_name, work, count) => {
    const Job = providerWith([Post(), Cron('0 * * * * *'), OncePerTick({ overlap: 'skip' })], work) as Job;
    const { app } = await fixture.start(() => [Job]);
    void request(app, Job);
    await fixture.pass(660_000);
    expect(fixture.logged).toEqual(
      Array(count).fill(expect.stringContaining("This request holds up the job's ticks")),
    );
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
