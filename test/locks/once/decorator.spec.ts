import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, expect, test } from '@jest/globals';
import { Injectable, type Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { defer, firstValueFrom, from, lastValueFrom, NEVER, Observable, of, throwError } from 'rxjs';
import {
  currentLease,
  JobService,
  Locked,
  LockInventory,
  LockModule,
  memory,
  OncePerKey,
} from 'nestjs-interlock';
import { LockDriver, LockTestingModule, passThroughLocks, provideLocks } from 'nestjs-interlock/testing';
import { callAsConsumer } from '../../../lib/nest/methods/observable-results.js';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { closeLater } from '../../support/apps/http-app.js';
import { Instances } from '../../support/apps/instances.js';
import { until } from '../../support/gate.js';

const world = new Instances();
const hour = { within: '1h' } as const;
const failure = new Error('the work failed');

@Injectable()
class Webhooks {
  readonly handled: string[] = [];

  @OncePerKey('webhook:<event.id>', { within: '3d' })
  async handle(event: { id: string }): Promise<string | undefined> {
    this.handled.push(event.id);
    return event.id;
  }

  @OncePerKey((id: string) => `webhook:${id}`, { ...hour, onDuplicate: ({ args }) => `again ${args.join()}` })
  async replay(id: string): Promise<string> {
    return id;
  }

  @OncePerKey('k', hour)
  observe(source: Observable<unknown>): Observable<unknown> {
    return source;
  }

  @OncePerKey('k', hour)
  async later<T>(result: T): Promise<T> {
    return result;
  }

  @OncePerKey('k', hour)
  @Locked('busy', { wait: 0, onBusy: 'skip' })
  async skipping(): Promise<string> {
    return 'ran';
  }

  @OncePerKey('k', hour)
  @Locked('busy', { wait: 0, onBusy: () => 'busy' })
  async answering(): Promise<string> {
    return 'ran';
  }

  @OncePerKey('k', hour)
  async bestEffort(): Promise<unknown> {
    return this.notify();
  }

  @Locked('busy', { wait: 0, onBusy: 'skip' })
  private async notify(): Promise<string> {
    return 'ran';
  }
}

async function start(): Promise<{
  webhooks: Webhooks;
  stateOfKey: () => Promise<string>;
  hold: () => Promise<AsyncDisposable>;
}> {
  const { locks } = await world.start();
  const stateOfKey = async (): Promise<string> => {
    await world.clock.settle();
    return (await locks.inspectOnce('k'))?.state ?? 'free';
  };
  return { webhooks: provideLocks(new Webhooks(), locks), stateOfKey, hold: () => locks.acquire('busy') };
}

test('methods with the same key are duplicates of each other', async () => {
  const { webhooks } = await start();
  expect([await webhooks.handle({ id: '7' }), await webhooks.handle({ id: '7' })]).toEqual(['7', undefined]);
  expect([await webhooks.replay('7'), await webhooks.replay('8')]).toEqual(['again 7', '8']);
  await expect(webhooks.handle({} as never)).rejects.toThrow(/event\.id/);
});

describe('an Observable', () => {
  test.each([lastValueFrom, firstValueFrom])('is done when it completes, with %p', async (read) => {
    const { webhooks, stateOfKey } = await start();
    expect(await read(webhooks.observe(from(Promise.resolve('ran'))))).toBe('ran');
    expect(await stateOfKey()).toBe('done');
    expect(await read(webhooks.observe(of('ran')))).toBeUndefined();
  });

  test('is not done if it fails, or its subscriber leaves', async () => {
    const { webhooks, stateOfKey } = await start();
    await expect(lastValueFrom(webhooks.observe(throwError(() => failure)))).rejects.toBe(failure);
    expect(await stateOfKey()).toBe('free');
    const subscription = webhooks.observe(NEVER).subscribe();
    expect(await stateOfKey()).toBe('running');
    subscription.unsubscribe();
    expect(await stateOfKey()).toBe('free');
  });

  test('that an async method returns is done only if that is a handler, and its caller subscribes', async () => {
    const { webhooks, stateOfKey } = await start();
    const source = defer(() => of('ran'));
    await expect(webhooks.later(source)).rejects.toThrow('without declaring that type');
    expect(await stateOfKey()).toBe('free');
    const handle = () =>
      callAsConsumer('Webhooks.later', () => webhooks.later(source)) as Promise<typeof source>;
    await handle();
    await world.clock.advance(1_000);
    expect(await stateOfKey()).toBe('free');
    expect(await lastValueFrom(await handle())).toBe('ran');
    expect(await stateOfKey()).toBe('done');
  });
});

test('a stream is done when it has been read to its end', async () => {
  const { webhooks, stateOfKey } = await start();
  const broken = new Readable({ read: () => void broken.destroy(failure) });
  await expect(text(await webhooks.later(broken))).rejects.toBe(failure);
  expect(await stateOfKey()).toBe('free');
  expect(await text(await webhooks.later(Readable.from(['a', 'b'])))).toBe('ab');
  expect(await stateOfKey()).toBe('done');
});

test('a method that its other guard did not run is not done, unlike one that calls a skipped method', async () => {
  const { webhooks, stateOfKey, hold } = await start();
  await using _lease = await hold();
  expect([await webhooks.skipping(), await webhooks.answering(), await stateOfKey()]).toEqual([
    undefined,
    'busy',
    'free',
  ]);
  expect([await webhooks.bestEffort(), await stateOfKey()]).toEqual([undefined, 'done']);
});

test('a method with two once-per-key guards marks both keys', async () => {
  class Mails {
    readonly sent: string[] = [];

    @OncePerKey((user: string) => `user:${user}`, hour)
    @OncePerKey((_user: string, event: string) => `event:${event}`, hour)
    async welcome(user: string, event: string): Promise<void> {
      this.sent.push(`${user} ${event}`);
    }
  }
  const mails = provideLocks(new Mails(), (await world.start()).locks);
  await mails.welcome('7', 'a');
  await mails.welcome('7', 'b');
  await mails.welcome('8', 'a');
  expect(mails.sent).toEqual(['7 a']);
});

test('a method with two once-per-key guards marks neither key if the inner one counts it as failed', async () => {
  class Mails {
    @OncePerKey('user', hour)
    @OncePerKey('event', hour)
    async welcome(work: () => Promise<void>): Promise<void> {
      await work();
    }
  }
  const { locks } = await world.start();
  await provideLocks(new Mails(), locks).welcome(async () => {
    await locks.clearOnce('event', { force: true });
    await world.clock.settle();
    expect(currentLease()?.held).toBe(false);
  });
  expect([await locks.inspectOnce('user'), await locks.inspectOnce('event')]).toEqual([null, null]);
});

test('a list of keys and a missing `within` are refused at class definition', () => {
  const apply = (decorator: MethodDecorator) => (): unknown =>
    decorator(Webhooks.prototype, 'm', { value: () => undefined });
  expect(apply(OncePerKey(['a', 'b'] as never, hour))).toThrow(/The key of Webhooks.m is a list/);
  expect(apply(OncePerKey('a', undefined as never))).toThrow(/Webhooks.m has no option within/);
});

describe('in an application', () => {
  async function boot(
    imports: Parameters<typeof Test.createTestingModule>[0]['imports'],
    providers: Provider[] = [Webhooks],
  ) {
    return (await Test.createTestingModule({ imports: imports ?? [], providers }).compile()).init();
  }

  test('a backend that cannot keep the marker fails the startup', async () => {
    const backend = memory();
    Object.assign(backend, { traits: { ...backend.traits, maxLingerMs: 86_400_000 } });
    await expect(boot([LockModule.forRoot({ backend })])).rejects.toThrow(
      /within of Webhooks.handle is 259200000 ms, but the backend "memory" keeps a marker for at most 86400000 ms/,
    );
  });

  test('a `within` that was meant in seconds is reported at startup', async () => {
    class Reminders {
      @OncePerKey('k', { within: 3_600 })
      async remind(): Promise<void> {}
    }
    closeLater(await boot([LockModule.forRoot({ backend: memory() })], [Reminders]));
    expect(world.warnings).toEqual([expect.stringContaining('The within of Reminders.remind is 3600 ms')]);
  });

  test('a duplicate message is acknowledged', async () => {
    const handled: string[] = [];
    class Mails {
      @Consumes('mails')
      @OncePerKey('mail:<0.data>', hour)
      async send({ data }: { data: string }): Promise<void> {
        handled.push(data);
      }
    }
    const app = closeLater(await boot([LockTestingModule.driven(), QueueModule.forRoot()], [Mails]));
    const outcomes: string[] = [];
    app.get(LockDriver).locks.events$.subscribe((event) => {
      if (event.type === 'message-handled') outcomes.push(event.outcome);
    });
    for (const count of [1, 2]) {
      await app.get(QueueService).push('mails', 'ada');
      await until(() => outcomes.length === count);
    }
    expect([handled, outcomes]).toEqual([['ada'], ['completed', 'completed']]);
  });

  test('pass-through locks run every call', async () => {
    const app = closeLater(await boot([LockTestingModule.passThrough()]));
    const webhooks = app.get(Webhooks);
    await Promise.all([webhooks.handle({ id: '7' }), webhooks.handle({ id: '7' })]);
    await provideLocks(webhooks).handle({ id: '7' });
    expect(webhooks.handled).toEqual(['7', '7', '7']);
    expect(app.get(LockInventory).methods).toContainEqual(
      expect.objectContaining({
        kind: 'once-per-key',
        site: 'Webhooks.handle',
        subject: 'webhook:<event.id>',
      }),
    );
  });

  test('the driver lets a call on another instance succeed, fail or crash, and a marker expire', async () => {
    const app = closeLater(await boot([LockTestingModule.driven({ wait: '1m' })]));
    const [driver, webhooks] = [app.get(LockDriver), app.get(Webhooks)];
    const results = [];
    for (const end of ['succeed', 'fail', 'crash'] as const) {
      const first = await driver.startOnce(`webhook:${end}`, { within: '3d' });
      const second = webhooks.handle({ id: end });
      await driver.advance('1s');
      await first[end]();
      if (end === 'crash') await driver.advance('30s');
      results.push(await second);
    }
    expect(results).toEqual([undefined, 'fail', 'crash']);
    await driver.advance('3d');
    expect(await webhooks.handle({ id: 'succeed' })).toBe('succeed');
  });

  test('a scheduled method with only this guard is no job, whose ticks would be reported as missed', async () => {
    class Digests {
      @Cron('0 0 1 1 *')
      @OncePerKey('digest', hour)
      async send(): Promise<void> {}

      @Cron('0 0 1 1 *')
      @Locked('purge')
      async purge(): Promise<void> {}
    }
    const app = closeLater(
      await boot([LockModule.forRoot({ backend: memory() }), ScheduleModule.forRoot()], [Digests]),
    );
    const names = async (): Promise<string[]> => (await app.get(JobService).list()).map(({ job }) => job);
    await until(async () => (await names()).length > 0);
    expect(await names()).toEqual(['Digests.purge']);
  });

  test('pass-through locks load on a miss only', async () => {
    const locks = passThroughLocks();
    const call = (value: string | null): Promise<string> =>
      locks.singleFlight('k', { cached: () => value }, () => 'loaded');
    expect([await call(null), await call('cached')]).toEqual(['loaded', 'cached']);
  });

  test('the driver simulates the load of another instance', async () => {
    const driver = new LockDriver();
    const other = await driver.startFlight('token');
    const call = await world.watch(driver.locks.singleFlight('token', { cached: () => null }, () => 'mine'));
    await other.crash();
    expect(call.state).toBe('pending');
    await driver.advance('31s');
    expect(call.state).toBe('mine');
    await driver.locks.stop();
  });
});

describe('a fallback function', () => {
  function describeCall(this: Orders, { args }: { readonly args: readonly unknown[] }): string {
    return `${this.shop} ${args.join()}`;
  }

  class Orders {
    constructor(readonly shop: string) {}

    @OncePerKey('order:<id>', { ...hour, onDuplicate: describeCall, onUnavailable: describeCall })
    async place(id: string): Promise<string> {
      return `placed ${id}`;
    }

    @Locked('order:<id>', { wait: 0, onBusy: describeCall, onUnavailable: describeCall })
    async settle(id: string): Promise<string> {
      return `settled ${id}`;
    }
  }

  test('receives the object whose method was called as this', async () => {
    const driver = new LockDriver();
    const north = provideLocks(new Orders('north'), driver.locks);
    const south = provideLocks(new Orders('south'), driver.locks);
    await north.place('7');
    expect([await north.place('7'), await south.place('7')]).toEqual(['north 7', 'south 7']);
    await driver.occupy('order:8');
    expect(await south.settle('8')).toBe('south 8');
    driver.goDown();
    expect([await north.place('9'), await south.settle('9')]).toEqual(['north 9', 'south 9']);
    await driver.locks.stop();
  });
});
