import { describe, expect, jest, test } from '@jest/globals';
import { Controller, Injectable, UseInterceptors, type ModuleMetadata } from '@nestjs/common';
import { MessagePattern, ServerTCP } from '@nestjs/microservices';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { isObservable, lastValueFrom } from 'rxjs';
import {
  JobService,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OnJobFailed,
  trackTransaction,
} from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { systemClock } from '../../lib/common/time/clock.js';
import { failure } from '../support/failure.js';
import { Gate, until } from '../support/gate.js';

const TIMEOUT_MS = 3_000;

@Injectable()
class Audit {
  @Locked('audit')
  async write(): Promise<string> {
    return 'audited';
  }
}

@Controller()
class Payments {
  readonly gate = new Gate();
  readonly steps: unknown[] = [];

  constructor(
    private readonly locks: LockService,
    private readonly audit: Audit,
  ) {}

  @MessagePattern('@Locked')
  @Locked('account')
  async locked(): Promise<void> {
    await this.work();
  }

  @MessagePattern('LockInterceptor')
  @UseInterceptors(LockInterceptor.on('account'))
  intercepted(): Promise<void> {
    return this.work();
  }

  @MessagePattern('using')
  using(): Promise<void> {
    return this.locks.using('account', () => this.work());
  }

  @MessagePattern('acquire')
  async acquire(): Promise<void> {
    const lease = await this.locks.acquire('account');
    await this.work().finally(() => lease.release());
  }

  @MessagePattern("holdUntil: 'request'")
  async retained(): Promise<void> {
    await this.locks.using('account', { holdUntil: 'request' }, () => undefined);
    await this.work();
  }

  @MessagePattern('a transaction')
  transaction(): Promise<void> {
    return trackTransaction({ connection: this, transaction: (run) => run(undefined) }, async () => {
      await this.locks.using('account', () => undefined);
      await this.work();
    });
  }

  private async work(): Promise<void> {
    this.steps.push('started');
    await this.gate.opened;
    this.steps.push(await this.audit.write().catch(() => 'refused'));
  }
}

async function start({ providers = [] }: ModuleMetadata = {}) {
  const clock = new ManualClock();
  const module = await Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), LockModule.forRoot({ clock, shutdownTimeout: TIMEOUT_MS })],
    controllers: [Payments],
    // a factory's instance gets its services later and loses them at shutdown
    providers: [{ provide: Audit, useFactory: () => new Audit() }, ...providers],
  }).compile();
  const app = module.createNestApplication({ logger: false });
  const strategy = new ServerTCP({});
  app.connectMicroservice({ strategy });
  await app.init();
  const payments = app.get(Payments);
  const locks = app.get(LockService);
  const losses: string[] = [];
  locks.events$.subscribe((event) => void (event.type === 'lost' && losses.push(event.key)));
  const send = async (pattern: string): Promise<unknown> => {
    const result: unknown = await strategy.getHandlerByPattern(pattern)?.({});
    return isObservable(result) ? lastValueFrom(result, { defaultValue: undefined }) : result;
  };
  let isClosed = false;
  const close = async (): Promise<void> => {
    void app.close().then(() => (isClosed = true));
    await clock.settle();
  };
  return { app, clock, payments, locks, losses, send, close, isClosed: () => isClosed };
}

describe.each(['@Locked', 'LockInterceptor', 'using', 'acquire', "holdUntil: 'request'", 'a transaction'])(
  'at shutdown, a message handler that holds a lock through %s',
  (pattern) => {
    async function closeDuringHandler() {
      const started = await start();
      const handled = started.send(pattern);
      await until(() => started.payments.steps.length > 0);
      await started.close();
      await started.clock.advance(TIMEOUT_MS - 1);
      expect([started.isClosed(), started.losses]).toEqual([false, []]);
      return { ...started, handled };
    }

    test('finishes with it, and can acquire more', async () => {
      const { payments, losses, isClosed } = await closeDuringHandler();
      payments.gate.open();
      await until(isClosed);
      expect([payments.steps, losses]).toEqual([['started', 'audited'], []]);
    });

    test('loses it after shutdownTimeout', async () => {
      const { clock, payments, losses, isClosed, handled } = await closeDuringHandler();
      await clock.advance(1);
      await until(isClosed);
      payments.gate.open();
      // A transaction under the lost lock rolls back, which fails its handler.
      const [{ status }] = await Promise.allSettled([handled]);
      expect(status).toBe(pattern === 'a transaction' ? 'rejected' : 'fulfilled');
      expect([payments.steps, losses]).toEqual([['started', 'refused'], ['account']]);
    });
  },
);

describe('at shutdown', () => {
  test('no waiter starts after the last holder, because it would be cut short', async () => {
    const { payments, locks, send, close, isClosed } = await start();
    void send('@Locked');
    await until(() => payments.steps.length > 0);
    const waiters = [locks.using('account', () => 'ran'), locks.acquire('account')].map(failure);
    await close();
    waiters.push(failure(locks.using('free', () => 'ran')), failure(locks.tryAcquire('also free')));
    payments.gate.open();
    await until(isClosed);
    expect(await Promise.all(waiters)).toMatchObject(Array(4).fill({ code: 'LOCK_UNAVAILABLE' }));
  });

  test('a handler that starts while other hooks run still gets the whole timeout', async () => {
    const hook = new Gate();
    const { clock, payments, losses, send, close, isClosed } = await start({
      providers: [{ provide: 'slow', useValue: { onModuleDestroy: () => hook.opened } }],
    });
    await close();
    await clock.advance(10_000);
    void send('@Locked');
    await until(() => payments.steps.length > 0);
    hook.open();
    await clock.advance(TIMEOUT_MS - 1);
    expect(losses).toEqual([]);
    payments.gate.open();
    await until(isClosed);
  });

  test('a new request is refused, and the wait ends as soon as the last handler has', async () => {
    const { clock, payments, locks, send, close, isClosed } = await start();
    const handled = send('@Locked');
    await until(() => payments.steps.length > 0);
    await close();
    await expect(locks.scope(() => locks.using('free', () => 'ran'))).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
    });
    payments.gate.open();
    await handled;
    await clock.advance(1);
    expect(isClosed()).toBe(true);
  });

  test('a request that closes the application waits for other handlers, but not for itself', async () => {
    const { app, clock, payments, locks, losses, send } = await start();
    const handled = send('@Locked');
    await until(() => payments.steps.length > 0);
    const closed = locks.scope(() => locks.acquire('own').then(() => app.close()));
    await clock.advance(TIMEOUT_MS / 2);
    payments.gate.open();
    await handled;
    await clock.advance(1);
    expect(losses).toEqual(['own']);
    await closed;
  });

  test('a handler keeps its lock beyond the check for a standstill if the clock moves', async () => {
    const { clock, payments, losses, send, close, isClosed } = await start();
    void send('@Locked');
    await until(() => payments.steps.length > 0);
    // The check uses real time, and now comes several times within the timeout.
    const timers = jest
      .spyOn(systemClock, 'setTimer')
      .mockImplementation((check) => clock.setTimer(check, TIMEOUT_MS / 10));
    await close();
    await clock.advance(TIMEOUT_MS - 1);
    timers.mockRestore();
    expect(losses).toEqual([]);
    payments.gate.open();
    await until(isClosed);
  });

  test('a manual clock that nobody advances does not keep the application open', async () => {
    const { app, payments, losses, send } = await start();
    const handled = send('@Locked');
    await until(() => payments.steps.length > 0);
    await app.close();
    expect(losses).toEqual(['account']);
    payments.gate.open();
    await handled;
  });

  test('a guarded call that closes the application does not wait for itself', async () => {
    const { app, locks, losses } = await start();
    await locks.using('script', () => app.close());
    expect(losses).toEqual(['script']);
  });

  test('the failure handler of a job that fails while draining is awaited', async () => {
    const [job, handler] = [new Gate(), new Gate()];
    const steps: string[] = [];
    @Injectable()
    class Alerts {
      @OnJobFailed()
      async alert(): Promise<void> {
        steps.push('alerting');
        await handler.opened;
        steps.push('alerted');
      }

      onModuleDestroy(): void {
        steps.push('destroyed');
      }
    }
    const { app, clock, close, isClosed } = await start({ providers: [Alerts] });
    await app.get(JobService).register('job', { cron: '0 0 1 1 *' }, async () => {
      steps.push('running');
      await job.opened;
      throw new Error('planned');
    });
    await app.get(JobService).trigger('job');
    await until(() => steps.length === 1);
    await close();
    job.open();
    await until(() => steps.length === 2);
    await clock.advance(TIMEOUT_MS - 1);
    handler.open();
    await until(isClosed);
    expect(steps).toEqual(['running', 'alerting', 'alerted', 'destroyed']);
  });
});
