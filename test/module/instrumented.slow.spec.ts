/** Applications with Nest's `instrument` option, in which every provider is a proxy and an alias is a second one. */
import { describe, expect, test } from '@jest/globals';
import {
  Controller,
  Injectable,
  Module,
  Post,
  Scope,
  UseInterceptors,
  type ModuleMetadata,
} from '@nestjs/common';
import { ModulesContainer, NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  JobService,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  lockServiceToken,
  OnElected,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { latchRuntimeOf } from '../../lib/latches/latch-runtime.js';
import { onLateInstances } from '../../lib/nest/internals/late-instances.js';
import { closeLater } from '../support/apps/http-app.js';
import { proxyingInstrument } from '../support/apps/instrument.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { until } from '../support/until.js';

const log = recordLog();

async function start({ imports = [], ...metadata }: ModuleMetadata, options: LockModuleOptions = {}) {
  @Module({ ...metadata, imports: [LockModule.forRoot(options), ...imports] })
  class App {}
  const trace = { isActive: false };
  const instrument = proxyingInstrument(() => trace.isActive);
  const app = closeLater(
    await NestFactory.create(App, { instrument, abortOnError: false, forceCloseConnections: true }),
  );
  await app.init();
  return { app, trace };
}

test('startup logs its line and the warnings about settings', async () => {
  await start({}, { prefix: 'shop-undefined' });
  expect(log.log).toContainEqual(expect.stringMatching(/^Locks use memory/));
  expect(log.warn).toEqual([expect.stringContaining('shop-undefined')]);
});

test('the tick of a leader-only job has a record', async () => {
  @Injectable()
  class Billing {
    @Cron('* * * * * *')
    @LeaderOnly()
    async bill(): Promise<void> {}
  }
  const { app } = await start({ imports: [ScheduleModule.forRoot()], providers: [Billing] });
  await until(async () => (await app.get(JobService).runs('Billing.bill')).length > 0, 'a record');
});

test('a provider from a factory gets its lock service', async () => {
  class Seats {
    @Locked('seat')
    async sell(): Promise<string> {
      return 'sold';
    }
  }
  const { app } = await start({ providers: [{ provide: Seats, useFactory: () => new Seats() }] });
  expect(await app.get(Seats).sell()).toBe('sold');
});

test('the listeners of a provider with an alias are called once', async () => {
  const calls: string[] = [];
  @Injectable()
  class Cache {
    @OnElected()
    warm(): void {
      calls.push('elected');
    }

    @OnSignal('flush')
    flush(): void {
      calls.push('signal');
    }
  }
  const providers = [Cache, { provide: 'cache', useExisting: Cache }];
  const { app } = await start({ imports: [SignalModule.forRoot()], providers });
  await until(() => calls.length > 0, 'the election');
  await app.get(SignalService).broadcast('flush');
  await until(() => calls.includes('signal'), 'the signal');
  expect(calls).toEqual(['elected', 'signal']);
});

test('both tokens of the lock service share one runtime of latches', async () => {
  const { app } = await start({});
  expect(latchRuntimeOf(app.get(LockService)) === latchRuntimeOf(app.get(lockServiceToken()))).toBe(true);
});

test('the search for database clients receives the instances of a request-scoped provider', async () => {
  @Injectable({ scope: Scope.REQUEST })
  class Tenant {}
  const { app } = await start({ providers: [Tenant] });
  const found: unknown[] = [];
  onLateInstances(app.get(ModulesContainer), (instances) => found.push(...instances) > 0);
  await app.resolve(Tenant);
  expect(found).toEqual([expect.any(Tenant)]);
});

describe.each([true, false])('with a trace: %s', (isActive) => {
  test('a nested call shares the lock of using()', async () => {
    const { app, trace } = await start({});
    const locks = app.get(LockService);
    trace.isActive = isActive;
    expect(await locks.using('k', () => locks.using('k', { wait: 0 }, () => 'nested'))).toBe('nested');
  });

  test('a warning names the caller, and not a wrapper of the lock service', async () => {
    const { app, trace } = await start({});
    trace.isActive = isActive;
    await app.get(LockService).using('order:undefined', () => undefined);
    expect(log.warn).toEqual([expect.stringContaining('instrumented.slow.spec')]);
  });

  test('a handler is known by its property, whatever another decorator has named its function', async () => {
    const Renamed = (): MethodDecorator => (_target, _property, descriptor) =>
      void Object.defineProperty(descriptor.value, 'name', { value: 'wrapper' });
    @Controller()
    class Orders {
      @Post()
      @UseInterceptors(LockInterceptor.on('order', { wait: 0, onBusy: 'skip' }))
      @Renamed()
      async pay(): Promise<void> {}
    }
    const { app, trace } = await start({ controllers: [Orders] });
    const locks = app.get(LockService);
    const sites: string[] = [];
    locks.events$.subscribe((event) => event.type === 'skipped' && sites.push(event.site));
    await app.listen(0, '127.0.0.1');
    const lease = await locks.acquire('order');
    trace.isActive = isActive;
    await fetch(await app.getUrl(), { method: 'POST' });
    await lease.release();
    expect(sites).toEqual(['Orders.pay']);
  });
});
