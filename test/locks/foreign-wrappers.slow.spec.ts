/** Each decorator beside another library's decorator, which replaces the method with a function of its own. */
import { describe, expect, test } from '@jest/globals';
import { Res, UseInterceptors, type Type } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { of } from 'rxjs';
import {
  JobHandler,
  JobService,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  OncePerKey,
  OncePerKeyInterceptor,
  OncePerTick,
  OnDeposed,
  OnElected,
  OnJobFailed,
  Sharded,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { ClusterFixture } from '../jobs/support/cluster-fixture.js';
import { closeLater } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { until } from '../support/until.js';
import { IS_SAMPLED } from '../support/variants.js';
import { EXPRESS, serveHandler } from './once/transports.js';

type Method = (this: unknown, ...args: unknown[]) => unknown;

const anonymous = (method: Method): Method =>
  async function (...args) {
    return method.apply(this, args);
  };

const WRAPPERS: Record<string, (method: Method) => Method> = {
  'an anonymous wrapper': anonymous,
  'a renamed wrapper': (method) => Object.defineProperty(anonymous(method), 'name', { value: 'traced' }),
  'a Proxy': (method) => new Proxy(method, {}),
};

/** @param keepsMetadata needed above `@UseInterceptors`, or Nest would not find the interceptor */
function decoratorOf(wrap: (method: Method) => Method, keepsMetadata: boolean): MethodDecorator {
  return (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as Method;
    const wrapper = (descriptor.value = wrap(method));
    for (const key of keepsMetadata ? Reflect.getOwnMetadataKeys(method) : [])
      Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), wrapper);
  };
}

/** Lists the decorators from the bottom up. */
type Stack = (ours: MethodDecorator, keepsMetadata?: boolean) => MethodDecorator[];

const STACKS: [string, Stack][] = [
  ['no wrapper', (ours) => [ours]],
  ...Object.entries(WRAPPERS).flatMap(([name, wrap]): [string, Stack][] => [
    [`${name} below`, (ours) => [decoratorOf(wrap, false), ours]],
    [`${name} above`, (ours, keepsMetadata = false) => [ours, decoratorOf(wrap, keepsMetadata)]],
  ]),
];

function hostWith(
  name: string,
  decorators: MethodDecorator[],
  work: () => unknown,
): Type<{ run(): unknown }> {
  class Host {
    run(_orderId?: unknown): unknown {
      return work();
    }
  }
  const { prototype } = Object.defineProperty(Host, 'name', { value: name });
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'run') as PropertyDescriptor;
  for (const decorate of decorators) decorate(prototype, 'run', descriptor);
  Object.defineProperty(prototype, 'run', descriptor);
  return Host;
}

const hour = { within: '1h' } as const;
const everyMinute = (): MethodDecorator => Cron('* * * * *', { timeZone: 'UTC' });

// A sampled run takes each kind of wrapper in one position.
describe.each(STACKS.filter((_, index) => !IS_SAMPLED || [1, 4, 5].includes(index)))(
  'with %s',
  (name, stack) => {
    describe('a job', () => {
      const fixture = new ClusterFixture();

      test.each([
        ['@LeaderOnly', LeaderOnly()],
        ['@Locked', Locked('job')],
        ['@Sharded', Sharded({ group: 'job', shards: 1 }) as MethodDecorator],
        ['@OncePerTick', OncePerTick()],
      ])('with %s runs each tick once, is recorded, alerts and pauses', async (_guard, guard) => {
        let runs = 0;
        const job = hostWith('Job', [...stack(guard), everyMinute()], () => {
          if (++runs === 2) throw new Error('disk full');
        });
        const { jobs } = await fixture.start(() => [job]);
        await fixture.start(() => [job]);
        await fixture.until('03:01:10');
        expect((await jobs.runs('Job.run')).map(({ outcome }) => outcome)).toEqual(['failed', 'done']);
        await fixture.cluster.finish(jobs.pause('Job.run'));
        await fixture.until('03:02:10');
        expect([runs, fixture.reported]).toEqual([2, ['Job.run failed error']]);
      });

      test('that only calls a skipped method is recorded as skipped', async () => {
        const inner = Locked('busy', { wait: 0, onBusy: 'skip' });
        const service = hostWith('Service', [...stack(inner), Locked('free')], () => undefined);
        const { jobs, locks } = await fixture.start((instance) => [
          service,
          hostWith('Job', [...stack(OncePerTick()), everyMinute()], () => instance.app.get(service).run()),
        ]);
        const lease = await locks.acquire('busy');
        await fixture.until('03:00:05');
        await lease.release();
        expect(await jobs.runs('Job.run')).toMatchObject([{ outcome: 'skipped' }]);
      });
    });

    describe('a handler', () => {
      const log = recordLog();
      const ONCE = [
        ['@OncePerKey', OncePerKey('k', hour)],
        ['OncePerKeyInterceptor', UseInterceptors(OncePerKeyInterceptor.on('k', hour))],
      ] as const;

      test.each([
        ...ONCE,
        ['@Locked', Locked('k')],
        ['LockInterceptor', UseInterceptors(LockInterceptor.on('k'))],
        ['@LeaderOnly', LeaderOnly()],
      ] as const)('with %s answers with its Observable', async (_guard, guard) => {
        const app = await serveHandler(
          EXPRESS,
          { isObservable: true, run: () => of('ok') },
          stack(guard, true),
        );
        expect([await app.client.send(), app.calls.count, log.warn]).toEqual([true, 1, []]);
      });

      test.each(ONCE)(
        'with %s is judged by its own late response, and answers a duplicate',
        async (_guard, guard) => {
          const statuses = [500, 200];
          const run = (response: { sendStatus(status: unknown): void }): void =>
            void setImmediate(() => response.sendStatus(statuses.shift()));
          const { client, locks } = await serveHandler(
            EXPRESS,
            { run, parameters: [Res()] },
            stack(guard, true),
          );
          const skipped: string[] = [];
          locks.events$.subscribe((event) => void (event.type === 'skipped' && skipped.push(event.site)));
          expect([await client.send(), await locks.inspectOnce('k')]).toEqual([false, null]);
          expect([await client.send(), await client.send(), skipped]).toEqual([true, true, ['Host.run']]);
        },
      );

      test('of an election, a job, a failure, a queue or a signal is called once', async () => {
        const listeners = {
          elected: OnElected(),
          job: JobHandler('work'),
          failure: OnJobFailed(),
          message: Consumes('mail'),
          signal: OnSignal('changed'),
          deposed: OnDeposed(),
        };
        const calls: string[] = [];
        const providers = Object.entries(listeners).map(([name, listener]) =>
          hostWith(name, stack(listener), () => {
            calls.push(name);
            if (name === 'job') throw new Error('disk full');
          }),
        );
        const imports = [LockModule.forRoot({}), QueueModule.forRoot(), SignalModule.forRoot()];
        const app = await (await Test.createTestingModule({ imports, providers }).compile()).init();
        try {
          await app.get(JobService).schedule('one', { handler: 'work', at: new Date() });
          await app.get(QueueService).push('mail', {});
          await app.get(SignalService).broadcast('changed');
          await until(() => calls.length >= 5, 'five calls');
        } finally {
          await app.close();
        }
        expect(calls.toSorted()).toEqual(Object.keys(listeners).toSorted());
      });

      test('has the mistakes in its key reported at startup', async () => {
        const start = async (...providers: Type[]) =>
          closeLater(
            await Test.createTestingModule({ imports: [LockModule.forRoot({})], providers }).compile(),
          ).init();
        await start(hostWith('Orders', stack(Locked('order/:_orderId')), () => undefined));
        expect(log.warn.splice(0)).toEqual([expect.stringContaining('a placeholder is written <_orderId>')]);

        const failure = await start(
          hostWith(
            'Mails',
            [...stack(OncePerKey('paid:<_orderId>', hour)), OnEvent('paid')],
            () => undefined,
          ),
          hostWith('Books', [OncePerKey('paid:<0>', hour), OnEvent('paid')], () => undefined),
        ).then(
          () => [],
          (error: Error) => [error.message],
        );
        // A wrapper above the guard may filter the events.
        const rivals = [expect.stringContaining('Mails.run and Books.run both listen')];
        expect([log.warn, failure]).toEqual(name.endsWith('above') ? [rivals, []] : [[], rivals]);
      });
    });
  },
);
