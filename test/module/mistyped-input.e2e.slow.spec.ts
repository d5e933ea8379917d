/** Input that is valid, but not what its author meant. */
import { afterEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Module,
  UseGuards,
  UseInterceptors,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { RouterModule } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  JobHandler,
  JobService,
  LeaderGuard,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  OncePerKey,
  OncePerTick,
  Sharded,
  type LockBackend,
  type LockedOptions,
  type LockModuleOptions,
  type Shard,
} from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { recordLog } from '../support/apps/log-recorder.js';
import { changed } from '../support/apps/rig.js';

const lines = recordLog();
const YEARLY = '0 3 1 1 *';
const nothing = (): void => undefined;
/** Hides the value from the compiler, as `any` and wrong declarations do. */
const missing = undefined as unknown as string;

let app: INestApplication;
afterEach(() => app.close());

async function start(
  { imports = [], ...metadata }: ModuleMetadata = {},
  options: LockModuleOptions = {},
  prepare: () => unknown = nothing,
): Promise<LockService> {
  const root = LockModule.forRoot(options);
  const module = await Test.createTestingModule({ ...metadata, imports: [root, ...imports] }).compile();
  app = module.createNestApplication({ logger: false });
  prepare();
  await app.init();
  return app.get(LockService);
}

const features = (): ModuleMetadata['imports'] & object => [
  QueueModule.forRoot(),
  SignalModule.forRoot(),
  LatchModule.forRoot(),
  ScheduleModule.forRoot(),
];

/** The warnings about units, each shortened to its subject and value. */
function unitWarnings(): string[] {
  return lines.warn.map((line) =>
    line.replace(/^The (.*) is (\d+) ms, because numbers are .*'\2s'.*/, '$1: $2'),
  );
}

describe('a duration that was meant in months', () => {
  class Billing {
    @JobHandler('bill')
    async bill(): Promise<void> {}
  }

  it('is named once in modules, decorators and calls', async () => {
    class Trials {
      @OncePerKey('trial', { within: '1 M' })
      async grant(): Promise<void> {}
    }
    await start({ providers: [Billing, Trials], imports: [QueueModule.forRoot({ keepDead: '"6M"' })] });
    for (const name of ['a', 'b']) await app.get(JobService).schedule(name, { handler: 'bill', every: '1M' });

    expect(lines.warn.toSorted()).toEqual([
      expect.stringMatching(/^The every of .* is '1M', which means minutes, not months; .* use cron/),
      expect.stringMatching(/^The keepDead of the queues is '6M'.* write '6m'/),
      expect.stringMatching(/^The within of Trials.grant is '1M'/),
    ]);
  });

  it('is not suspected in other spellings of minutes, or in other options', async () => {
    await start({ providers: [Billing] }, { version: '1M' });
    for (const every of ['1m', 'PT1M', '1 MIN', '60000MS'])
      await app.get(JobService).schedule('a', { handler: 'bill', every, data: '1M' });

    expect(lines.warn).toEqual([]);
  });
});

describe('a ttl that ends before the delay of its message', () => {
  it('is named once per queue, and the message is still accepted', async () => {
    await start({ imports: features() });
    const queues = app.get(QueueService);
    for (const ttl of ['1m', '30s']) await queues.push('mail', 1, { delay: '1m', ttl });
    await queues.pushAll('reminders', [{ data: 1, delay: '1h', ttl: '5m' }]);

    expect(lines.warn).toEqual([
      expect.stringMatching(/^A message for the queue mail expires before .*\(60000 ms\).*\(60000 ms\)/),
      expect.stringMatching(/^A message for the queue reminders expires .* Add the delay to the ttl/),
    ]);
    expect(await queues.inspect('mail')).toMatchObject({ delayed: 2 });
  });

  it('is not suspected if the ttl is longer, or either is absent', async () => {
    await start({ imports: features() });
    for (const options of [{ delay: '1m', ttl: '61s' }, { delay: '1m' }, { ttl: '1ms' }, undefined])
      await app.get(QueueService).push('mail', 1, options);

    expect(lines.warn).toEqual([]);
  });
});

// The leases that these tests hold are long, because they run on the real clock and a stall must not end them.
describe('a duration that was meant in seconds', () => {
  it('is named at startup on every decorator and interceptor', async () => {
    class Orders {
      @Locked('order:<id>', { ttl: 86_400, wait: 5, atMost: 86_400 })
      async settle(id: string): Promise<string> {
        return id;
      }

      @Locked('reminder', { minHold: 3_600 })
      async remind(): Promise<void> {}

      @OncePerKey('hook', { within: 600 })
      async receive(): Promise<void> {}

      @Cron(YEARLY)
      @OncePerTick({ atMost: 600, retry: { times: 2, backoff: 30 } })
      async report(): Promise<void> {}

      @Sharded({ group: 'rows', shards: 1, ttl: 300 })
      async scan(_shards: readonly Shard[]): Promise<void> {}

      @Consumes('mail', { visibility: '60', timeout: 120, backoff: 10 })
      async send(): Promise<void> {}
    }
    class Inheriting extends Orders {}
    @Controller()
    class Carts {
      @Get(':id')
      @UseInterceptors(LockInterceptor.on('cart:<params.id>', { ttl: 60 }))
      show(): void {}
    }
    await start({ imports: features(), providers: [Orders, Inheriting], controllers: [Carts] });
    await app.get(Orders).settle('7');

    expect(unitWarnings().sort()).toEqual([
      'atMost of Orders.report: 600',
      'atMost of Orders.settle: 86400',
      'backoff of Orders.send: 10',
      'minHold of Orders.remind: 3600',
      'retry.backoff of Orders.report: 30',
      'timeout of Orders.send: 120',
      'ttl of Orders.settle: 86400',
      'ttl of the interceptor on "cart:<params.id>": 60',
      'ttl of the shards "rows": 300',
      'visibility of Orders.send: 60',
      'wait of Orders.settle: 5',
      'within of Orders.receive: 600',
    ]);
  });

  it('is named in the settings of every module, also as the digits of an environment variable', async () => {
    const queues = QueueModule.forRoot({ visibility: 30, queues: { mail: { keepDead: 86_400 } } });
    await start(
      { imports: [queues] },
      {
        backend: memory({ lockDelay: 5 }),
        ttl: ' 60\r',
        wait: '10',
        shutdownTimeout: 30,
        leadership: { stepDownTimeout: 10, groups: { prices: { ttl: 900 } } },
      },
    );

    expect(unitWarnings().sort()).toEqual([
      'keepDead of the queue mail: 86400',
      'lockDelay of the backend: 5',
      'shutdownTimeout of the locks: 30',
      'stepDownTimeout of leadership: 10',
      'ttl of the leadership of "prices": 900',
      'ttl of the locks: 60',
      'visibility of the queues: 30',
      'wait of the locks: 10',
    ]);
  });

  it('is named once for each option of a service method', async () => {
    const locks = await start({ imports: features() });
    const [queues, signals, jobs] = [app.get(QueueService), app.get(SignalService), app.get(JobService)];
    for (const name of ['a', 'b']) {
      await locks.using(name, { ttl: 86_400 }, (lease) => lease.extend(86_400));
      await (await locks.acquire(name, { wait: 10 })).release();
      await (await locks.tryAcquire(name, { minHold: 1 }))?.release();
      await locks.once(name, { within: 86_400 }, nothing);
      await locks.singleFlight(name, { cached: () => 1, wait: 30 }, () => 2);
      await queues.push(name, 1, { ttl: 86_400, dedupe: { id: name, ttl: 300 } });
      const message = await queues.take(name, { wait: 20, visibility: 86_400 });
      await message?.extend(86_400);
      await message?.nack({ delay: 60 });
      await queues.push(name, 1, { delay: 300 });
      await signals.broadcast(name, null, { remember: 600 });
      await signals.tryWait(name, { timeout: 30 });
      await app.get(LatchService).open(name, { count: 0, ttl: 3_600 });
      await app.get(LatchService).wait(name, { timeout: 60 });
      await app.get(BarrierService).wait(name, { parties: 1, timeout: 60 });
      await jobs.register(`sync:${name}`, { cron: YEARLY, atMost: 60 }, nothing);
      await jobs.schedule(`mail:${name}`, { handler: 'mail', every: 86_400 });
    }

    expect(unitWarnings()).toEqual([
      'ttl of using() or wrap(): 86400',
      'ttl of extend(): 86400',
      'wait of acquire(): 10',
      'minHold of tryAcquire(): 1',
      'within of once(): 86400',
      'wait of singleFlight(): 30',
      'ttl of push(): 86400',
      'dedupe.ttl of push(): 300',
      'wait of take(): 20',
      'visibility of take(): 86400',
      'visibility of extend(): 86400',
      'delay of nack(): 60',
      'delay of push(): 300',
      'remember of broadcast(): 600',
      'timeout of a wait for a signal: 30',
      'ttl of a latch: 3600',
      'timeout of a latch: 60',
      'timeout of a barrier: 60',
      'atMost of register(): 60',
      'every of schedule(): 86400',
    ]);
  });

  it('is not suspected behind a unit, or a usual number of milliseconds', async () => {
    const locks = await start({}, { ttl: '86400ms', wait: 250, localHandoff: 5 });
    const usual = [
      { ttl: 30_000 },
      { ttl: 1_500 },
      { ttl: 36_000 },
      { wait: 0 },
      { wait: 100 },
      { wait: 300 },
    ];
    for (const options of [...usual, { wait: Infinity }, { wait: '5ms' }, { minHold: 200 }, { permits: 5 }])
      await locks.using(JSON.stringify(options).replace(/\W|null/g, ''), options, nothing);

    expect(lines.warn).toEqual([]);
  });

  it('is named beside a blocked event loop that expired the lease', async () => {
    const locks = await start();
    const lost = locks.using('k', { ttl: '30ms' }, (lease) => {
      while (lease.expiresInMs > 0);
      lease.assertHeld();
    });

    await expect(lost).rejects.toThrow(/event loop was blocked.*A ttl without a unit is in milliseconds/);
    expect(lines.warn).toContainEqual(expect.stringContaining('A ttl without a unit is in milliseconds'));
  });
});

describe('minHold', () => {
  it('raises a ttl that is not set, and never lowers it', async () => {
    class Orders {
      @Locked('order', { wait: 0, minHold: '1m', onBusy: 'skip' })
      async create(): Promise<number | undefined> {
        return currentLease()?.expiresInMs;
      }
    }
    const locks = await start({ providers: [Orders] });

    expect(await app.get(Orders).create()).toBeGreaterThan(45_000);
    expect(await app.get(Orders).create()).toBeUndefined();
    expect(await locks.using('k', { minHold: '1s' }, (lease) => lease.expiresInMs)).toBeGreaterThan(15_000);
  });
});

describe('options that the backend refuses', () => {
  function limited(): LockBackend {
    const backend = memory();
    const limits = changed(backend, {
      traits: { ...backend.traits, name: 'limited', modes: ['exclusive'] },
      describeServers: () => ({ addresses: [], maxRenewedTtlMs: 30_000 }),
    });
    return Object.assign(limits, { reserve: undefined });
  }

  it.each<[LockedOptions, string | undefined]>([
    [{ mode: 'shared' }, 'has no shared locks'],
    [{ permits: 2 }, 'has no permits locks'],
    [{ localHandoff: 5 }, 'does not support localHandoff'],
    [{ ttl: '1m' }, 'Its ttl of 60000 ms exceeds the 30000 ms'],
    [{ minHold: '1m' }, 'Its minHold of 60000 ms exceeds the 30000 ms'],
    [{ ttl: '1m', renew: false }, undefined],
  ])('%j: are reported at startup, which succeeds', async (options, refusal) => {
    class Orders {
      @Locked('order', options)
      async settle(): Promise<void> {}
    }
    await start({ providers: [Orders] }, { backend: limited() });

    const warning = new RegExp(`^Every call of Orders.settle will fail. .*${refusal}`);
    expect(lines.warn).toEqual(refusal ? [expect.stringMatching(warning)] : []);
  });
});

describe('a computed key', () => {
  it.each([
    ['order:undefined', 'contains undefined, so a value is probably missing'],
    ['orderundefined', 'contains undefined'],
    ['tenant:null:report', 'contains null'],
    ['seat-NaN', 'contains NaN'],
    ['user:[object Object]', 'contains [object Object]'],
    ['user:[object Promise]', 'contains [object Promise]'],
    ['day:Invalid Date', 'contains Invalid Date'],
    ['order:', 'ends with a colon'],
    ['seat:<id>', 'contains <id> as literal text'],
    ['seat:<0>', 'contains <0> as literal text'],
    ['seat:${seat.id}', 'as literal text'],
    ['order/:id', 'contains :id as literal text'],
    ['order:{orderId}', 'contains {orderId} as literal text'],
    ['order:{{ id }}', 'contains {{ id }} as literal text'],
  ])('%s still works, and is reported once with its caller', async (key, cause) => {
    const locks = await start();

    expect(await locks.using(key, () => 'ran')).toBe('ran');
    await locks.using(['other', key], nothing);
    expect(lines.warn).toEqual([expect.stringContaining(cause)]);
    expect(lines.warn[0]).toContain('mistyped-input.e2e.slow.spec');
  });

  it('is reported for once(), and for a hit of singleFlight', async () => {
    const locks = await start();
    await locks.once(`event:${missing}`, { within: '1h' }, nothing);
    await locks.once(`event:${missing}`, { within: '1h' }, nothing);
    await locks.singleFlight('token:<id>', { cached: () => 1 }, () => 2);

    expect(lines.warn).toEqual(
      ['"event:undefined"', '"token:<id>"'].map((key) => expect.stringContaining(key)),
    );
  });

  it('is not suspected for sound values', async () => {
    const locks = await start();
    const keys = [
      'order:annulled',
      'id:aNaNa',
      '{tenant}:7',
      'App::Orders',
      'ip:2001:db8::',
      'mail:<a@b.example>',
    ];
    for (const key of [...keys, 'url:https://example.com/a', 'file:C:/tmp', 'range:[1,2]'])
      await locks.using(key, nothing);

    expect(lines.warn).toEqual([]);
  });

  it('is reported once per method, however its other parts vary', async () => {
    class Orders {
      @Locked((cart: string) => `order:${cart}:${missing}`)
      async create(_cart: string): Promise<void> {}

      @Locked((cart: string) => `order:${cart}:${missing}`)
      async cancel(_cart: string): Promise<void> {}
    }
    const locks = await start({ providers: [Orders] });
    for (const cart of ['1', '2', '3']) {
      await app.get(Orders).create(cart);
      await app.get(Orders).cancel(cart);
      await locks.using(`${cart}:${missing}`, nothing);
    }

    expect(lines.warn).toEqual([
      expect.stringMatching(/"order:1:undefined".*\(Orders.create\)$/),
      expect.stringMatching(/"order:1:undefined".*\(Orders.cancel\)$/),
      expect.stringContaining('"1:undefined"'),
    ]);
  });

  it('is reported as the name of a queue, message, signal, latch, counter or job, and in the settings', async () => {
    class Listener {
      @OnSignal('order.:id')
      paid(): void {}

      @OnSignal('order.<id>')
      sound(): void {}

      @Consumes(`mail-${missing}`)
      send(): void {}
    }
    await start(
      { imports: features(), providers: [Listener] },
      { prefix: `shop-${missing}`, leadership: { address: `http://${missing}:3000` } },
    );
    await app.get(QueueService).push(`sms-${missing}`, 1, { key: 'user:null', dedupe: { id: 'event:<id>' } });
    await app.get(SignalService).broadcast('seat.<id>');
    await app.get(SignalService).unicast(`user.${missing}`);
    await app.get(SignalService).tryWait(`cart.${missing}`, { timeout: 0 });
    await app.get(LatchService).open(`import-${missing}`, { count: 1 });
    await app.get(LatchService).countDown(`import-${missing}`, { id: 'part:NaN' });
    await app.get(BarrierService).wait('round:', { parties: 1 });
    await app.get(CounterService).add('views:[object Object]');
    await app.get(JobService).schedule(`report:${missing}`, { handler: 'report', every: '1d' });
    await app.get(JobService).register(`sync:${missing}`, { cron: YEARLY }, nothing);

    expect(lines.warn.map((line) => line.replace(/^The (.*?") .*/, '$1')).sort()).toEqual([
      'address of leadership "http://undefined:3000"',
      'dedupe.id "event:<id>"',
      'id of countDown() "part:NaN"',
      'job name "report:undefined"',
      'job name "sync:undefined"',
      'message key "user:null"',
      'name of the barrier "round:"',
      'name of the counter "views:[object Object]"',
      'name of the latch "import-undefined"',
      'prefix "shop-undefined"',
      'queue name "mail-undefined"',
      'queue name "sms-undefined"',
      'signal name "cart.undefined"',
      'signal name "order.:id"',
      'signal name "seat.<id>"',
      'signal name "user.undefined"',
    ]);
  });
});

describe('the template of a method', () => {
  function ordersWith(template: string): new () => { settle(id: string, at?: Date): Promise<unknown> } {
    class Orders {
      @Locked(template)
      async settle(orderId: string, at?: Date): Promise<unknown> {
        return [orderId, at];
      }
    }
    return Orders;
  }

  it.each([
    'order/:orderId',
    'order::orderId',
    'order:$orderId',
    'order:#orderId',
    'order:[orderId]',
    'order:%orderId%',
    'order:orderId',
    'orderId',
  ])('%s is reported at startup, and not again at its calls', async (template) => {
    const Orders = ordersWith(template);
    await start({ providers: [Orders] });
    expect(lines.warn).toEqual([
      expect.stringMatching(/Orders.settle is literal text.*written <orderId>\.$/),
    ]);

    await app.get(Orders).settle('7');
    expect(lines.warn).toHaveLength(1);
  });

  it.each(['order:<orderId>', 'order:<orderId>:at', 'orders:at', '{orders}:<0>'])(
    '%s is sound',
    async (template) => {
      await start({ providers: [ordersWith(template)] });
      expect(lines.warn).toEqual([]);
    },
  );

  it('is reported at startup if a placeholder is declared as an object', async () => {
    await start({ providers: [ordersWith('day:<at>')] });
    expect(lines.warn).toEqual([
      expect.stringContaining('is declared as Date, which cannot be part of a key'),
    ]);
  });
});

describe('an interceptor', () => {
  function controllerWith(...enhancers: readonly MethodDecorator[]): new () => object {
    @Controller('orders')
    class Orders {
      @Get(':id')
      show(): unknown {
        return currentLease()?.key;
      }
    }
    const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'show') ?? {};
    for (const enhance of enhancers) enhance(Orders.prototype, 'show', descriptor);
    return Orders;
  }
  const lockedOn = (key: string): new () => object =>
    controllerWith(UseInterceptors(LockInterceptor.on(key)));

  it.each([
    ['order/:id', 'is written <params.id>'],
    ['order:{id}', 'is written <params.id>'],
    ['order:{params.id}', 'is written <params.id>'],
    ['order:<param.id>', 'write <params.id>'],
    ['order:<req.params.id>', 'write <params.id>'],
    ['order:<header.token>', 'write <headers.token>'],
    ['order:<params.orderId>', 'Orders.show; its route has only :id'],
  ])('with the template %s is reported at startup', async (template, remedy) => {
    await start({ controllers: [lockedOn(template)] });
    expect(lines.warn).toEqual([expect.stringContaining(remedy)]);
  });

  it('may use the parameters of the global prefix and of RouterModule, and fields that a guard sets', async () => {
    @Module({ controllers: [lockedOn('<params.region>:<params.tenant>:<params.id>:<user.id>:<ip>')] })
    class OrdersModule {}
    const routes = RouterModule.register([{ path: ':tenant', module: OrdersModule }]);
    await start({ imports: [OrdersModule, routes] }, {}, () => app.setGlobalPrefix(':region'));

    expect(lines.warn).toEqual([]);
  });

  it('reads a header in the spelling of its specification', async () => {
    await start({ controllers: [lockedOn('pay:<headers.Idempotency-Key>')] });
    await app.listen(0, '127.0.0.1');
    const response = await fetch(`${await app.getUrl()}/orders/7`, { headers: { 'Idempotency-Key': 'abc' } });

    expect(await response.text()).toBe('pay:abc');
  });

  it('is reported at startup if its lock service is missing, like a leader guard', async () => {
    const options = { locks: 'biling' };
    const enhancers = [
      UseInterceptors(LockInterceptor.on('k', options)),
      UseGuards(LeaderGuard.of('g', options)),
    ];
    await start({ controllers: [controllerWith(...enhancers)] });

    expect(lines.warn.map((line) => line.replace(/, which no module provides.*/, '')).sort()).toEqual([
      'The LeaderGuard of "g" uses the lock service "biling"',
      'The interceptor on "k" uses the lock service "biling"',
    ]);
  });
});

describe('a parameter that a bundler has renamed', () => {
  it('hides no mistake in a key', async () => {
    class Orders {
      @Locked('order:orderId')
      async settle(orderId2: string): Promise<unknown> {
        return orderId2;
      }

      @Locked('day:<day>')
      async close(day2: Date): Promise<unknown> {
        return day2;
      }

      @Locked('order:<order>')
      async ship(order2: string): Promise<unknown> {
        return order2;
      }
    }
    await start({ providers: [Orders] });

    expect(lines.warn.toSorted()).toEqual([
      expect.stringMatching(/^<day> .* is declared as Date/),
      expect.stringMatching(/^orderId .* is literal text/),
    ]);
  });

  it('hides no key that two listeners share', async () => {
    class Orders {
      @OnSignal('paid')
      @OncePerKey('paid:<signal.data>', { within: '1h' })
      async mail(signal2: unknown): Promise<unknown> {
        return signal2;
      }

      @OnSignal('paid')
      @OncePerKey('paid:<event.data>', { within: '1h' })
      async ship(event: unknown): Promise<unknown> {
        return event;
      }
    }
    await expect(start({ providers: [Orders], imports: [SignalModule.forRoot()] })).rejects.toThrow(
      'both listen to "paid"',
    );
  });
});
