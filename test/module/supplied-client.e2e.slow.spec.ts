import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Inject, Injectable, type DynamicModule, type InjectionToken, type Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { lockServiceToken, LockModule, LockService, type LockModuleOptions } from 'nestjs-interlock';
import { CounterService, LatchModule } from 'nestjs-interlock/latches';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { ManualClock } from 'nestjs-interlock/testing';
import { RunningWork } from '../../lib/core/lease/running-work.js';
import { proxyingInstrument } from '../support/apps/instrument.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { times } from '../support/backends/batches.js';
import { Gate } from '../support/gate.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const log = recordLog();
let server: RedisServer;
let observer: LockService;
let client: Redis;
let events: string[];
const LONGER_THAN_A_PAUSE_MS = 500;
const SETTINGS = { prefix: 'shop', callTimeout: '10s', shutdownTimeout: '30s' } as const;

beforeAll(async () => {
  server = await RedisServer.start();
  observer = new LockService(redis(server.url), SETTINGS);
});
beforeEach(async () => {
  client = new Redis(server.url);
  await client.flushall();
  events = [];
  const disconnect = client.disconnect.bind(client);
  client.disconnect = (reconnect) => {
    events.push(reconnect ? 'reconnect' : 'client');
    disconnect(reconnect);
  };
});
afterEach(() => {
  if (!events.includes('client')) client.disconnect();
});
afterAll(async () => {
  await observer.stop();
  await server.stop();
});

function closeClient(): void {
  client.disconnect();
}

/** A module that exports its providers, and calls `hook` at shutdown. */
function moduleOf(providers: Provider[], hook?: () => unknown): DynamicModule {
  class FeatureModule {
    readonly onApplicationShutdown = hook;
  }
  return { module: FeatureModule, providers, exports: providers };
}

const asGlobal = (module: DynamicModule): DynamicModule => ({ ...module, global: true });
const clientModule = (): DynamicModule =>
  moduleOf([{ provide: Redis, useFactory: () => client }], closeClient);
const workerModule = (): DynamicModule => asGlobal(moduleOf([], () => events.push('worker')));
const options = (): LockModuleOptions => ({ ...SETTINGS, backend: redis(client) });
const lockModule = (imports: DynamicModule[], inject: InjectionToken[] = [Redis]): DynamicModule =>
  LockModule.forRootAsync({ imports, inject, useFactory: options });

class Database {
  readonly source = { driver: { client } };

  onApplicationShutdown(): void {
    closeClient();
  }
}

@Injectable()
class OptionsFactory {
  readonly #client: Redis;

  constructor(@Inject(Redis) injected: Redis) {
    this.#client = injected;
  }

  createLockOptions(): LockModuleOptions {
    return { ...SETTINGS, backend: redis(this.#client) };
  }
}

async function start(imports: DynamicModule[], isInstrumented = false) {
  const root = { ...moduleOf([]), imports: [...imports, QueueModule.forRoot(), LatchModule.forRoot()] };
  const app = await NestFactory.createApplicationContext(root, {
    logger: false,
    abortOnError: false,
    ...(isInstrumented && { instrument: proxyingInstrument() }),
  });
  const { signal } = await app.get(LockService).acquire('held');
  signal.addEventListener('abort', () => events.push('locks'));
  return app;
}

const LAYOUTS: Record<string, () => DynamicModule[]> = {
  'its module': () => [lockModule([clientModule()])],
  'a global module before the locks': () => [asGlobal(clientModule()), lockModule([])],
  'a global module after the locks': () => [lockModule([]), asGlobal(clientModule())],
  'a global module after a worker': () => [workerModule(), asGlobal(clientModule()), lockModule([])],
  'a module that the locks do not inject': () => [LockModule.forRoot(options()), clientModule()],
  'a provider that holds it': () => [lockModule([moduleOf([Database])], [Database])],
  'a provider that hides it': () => {
    const hiding = { provide: 'hiding', useValue: { onApplicationShutdown: closeClient } };
    return [lockModule([moduleOf([hiding])], ['hiding'])];
  },
  'the source of the injected provider': () => {
    const useFactory = ({ source }: Database): Redis => source.driver.client;
    return [lockModule([moduleOf([Database, { provide: Redis, inject: [Database], useFactory }])])];
  },
  'a second injected provider': () => [
    lockModule([moduleOf([Database, { provide: Redis, useFactory: () => client }])], [Redis, Database]),
  ],
  'its module, with useClass': () => [
    LockModule.forRootAsync({ imports: [clientModule()], useClass: OptionsFactory }),
  ],
  'its module, with useExisting': () => {
    const imports = [{ ...moduleOf([OptionsFactory]), imports: [clientModule()] }];
    return [LockModule.forRootAsync({ imports, useExisting: OptionsFactory })];
  },
};

describe.each([false, true])('instrumented: %s', (isInstrumented) => {
  // These applications have no poller, so the second that a close waits for one can pass faster.
  let uptime: { mockRestore(): void };
  beforeEach(
    () => void (uptime = jest.spyOn(process, 'uptime').mockImplementation(() => performance.now() / 200)),
  );
  afterEach(() => uptime.mockRestore());

  test.each(Object.entries(LAYOUTS))(
    'work and requests finish before the client is closed by %s',
    async (_, layout) => {
      const app = await start(layout(), isInstrumented);
      const locks = app.get(LockService);
      const waits = (['awaitIdle', 'finish'] as const).map((name) => jest.spyOn(RunningWork.prototype, name));
      let requests: Promise<PromiseSettledResult<unknown>[]> | undefined;
      const work = locks.once('invoice', { within: '1h' }, async () => {
        events.push('started');
        await until(() => events.includes('closing'), 'the shutdown');
        requests = Promise.allSettled([
          app.get(QueueService).push('mail', 1),
          app.get(CounterService).add('sold'),
        ]);
      });
      await until(() => events.includes('started'), 'the work to start');
      const closing = app.close();
      await until(() => waits.some(({ mock }) => mock.calls.length > 0), 'the wait for running work');
      events.push('closing');
      await Promise.all([closing, work]);

      expect(events.filter((event) => event !== 'worker')).toEqual(['started', 'closing', 'locks', 'client']);
      expect(await observer.inspect('held')).toBeNull();
      expect(await requests).toMatchObject(times(2, () => ({ status: 'fulfilled' })));
      expect(await observer.clearOnce('invoice')).toBe(true);
    },
  );

  test.each([
    ['leaves the client open', () => undefined],
    ['reconnects', () => client.disconnect(true)],
  ])('a hook that %s leaves the locks to workers', async (_name, hook) => {
    const owner = moduleOf([{ provide: Redis, useFactory: () => client }], hook);
    await (await start([workerModule(), lockModule([owner])], isInstrumented)).close();
    expect(events.filter((event) => event !== 'reconnect')).toEqual(['worker', 'locks']);
  });

  test('the hook that closes the client can use locks first, and the client gets its methods back', async () => {
    const owner = moduleOf([{ provide: Redis, useFactory: () => client }], async () => {
      await app.get(LockService).using('flush', () => events.push('flush'));
      events.push(await client.quit());
    });
    const app = await start([lockModule([owner])], isInstrumented);
    await app.close();
    expect(events).toEqual(['flush', 'locks', 'OK']);
    expect(Object.hasOwn(client, 'quit')).toBe(false);
  });
});

describe('while the close of the client waits for running work', () => {
  async function closeDuringWork(elapsedMs = 0, others: DynamicModule[] = []) {
    const [clock, closing, resumed] = [new ManualClock(), new Gate(), new Gate()];
    const owner = moduleOf([], () => {
      closing.open();
      // During the shutdown, this returns a Promise.
      return client.disconnect();
    });
    const settings = { ...options(), clock, ttl: '1h', shutdownTimeout: 5_000 } as const;
    const app = await start([LockModule.forRoot(settings), ...others, owner]);
    const locks = app.get(LockService);
    const work = locks.using('report', () => (events.push('started'), resumed.opened));
    await until(() => events.includes('started'), 'the work to start');
    await locks.onModuleDestroy();
    await clock.advance(elapsedMs);
    const closed = Promise.all([work, app.close()]);
    await closing.opened;
    return { app, locks, clock, resumed, closed };
  }

  test('a consumer still gets its locks', async () => {
    const { locks, resumed, closed } = await closeDuringWork();
    await locks.using('message', () => events.push('handled')).finally(() => resumed.open());
    await closed;
    expect(events).toEqual(['started', 'handled', 'locks', 'client']);
  });

  test('the pause between two messages does not close the locks', async () => {
    const { locks, resumed, closed } = await closeDuringWork();
    resumed.open();
    for (let count = 0; count < 3; count++)
      await locks.using(await client.ping(), () => events.push('handled'));
    await closed;
    expect(events).toEqual(['started', 'handled', 'handled', 'handled', 'locks', 'client']);
  });

  test('a message that arrives just before the timeout keeps its lock, but does not prolong the wait', async () => {
    const { locks, clock, resumed, closed } = await closeDuringWork(4_900);
    const message = locks.using('message', async ({ signal }) => {
      await clock.advance(100);
      await until(() => events.includes('client'), 'the client to close');
      resumed.open();
      return signal.aborted;
    });
    await Promise.race([resumed.opened, message]);
    // Without the client, the releases end only at their timeouts.
    await until(
      () =>
        Promise.race([
          Promise.all([closed, message]).then(() => true),
          clock.advance(10_000).then(() => false),
        ]),
      'the shutdown',
    );
    expect(await message).toBe(false);
    expect(log.warn.filter((line) => line.includes('closes before the locks'))).toHaveLength(1);
  });

  test('a poller gets the lock for its next message', async () => {
    const { locks, resumed, closed } = await closeDuringWork();
    resumed.open();
    await delay(LONGER_THAN_A_PAUSE_MS);
    await locks.using('message', () => events.push('handled'));
    await closed;
    expect(events).toEqual(['started', 'handled', 'locks', 'client']);
  });

  test('a lock that ended long before the timeout does not make the client close first', async () => {
    const { locks, clock, resumed, closed } = await closeDuringWork();
    await nextTurn();
    await locks.using('message', () => undefined);
    await delay(1_100);
    await clock.advance(5_000);
    await until(() => events.includes('client'), 'the client to close');
    expect(events).toEqual(['started', 'locks', 'client']);
    resumed.open();
    await Promise.allSettled([closed]);
  });

  test('a second service that was idle still admits a consumer that starts later', async () => {
    const { app, resumed, closed } = await closeDuringWork(0, [
      LockModule.forRoot({ ...options(), name: 'mail' }),
    ]);
    const mail = app.get<LockService>(lockServiceToken('mail'));
    await delay(LONGER_THAN_A_PAUSE_MS);
    resumed.open();
    for (let count = 0; count < 3; count++)
      await mail.using('message', () => delay(LONGER_THAN_A_PAUSE_MS).then(() => events.push('handled')));
    await closed;
    expect(events).toEqual(['started', 'handled', 'handled', 'handled', 'locks', 'client']);
    expect(log.warn.filter((line) => line.includes('closes before the locks'))).toEqual([]);
  });
});

test('a call that acquires a nested lock just before the timeout does not make the client close first', async () => {
  const [clock, started, closing] = [new ManualClock(), new Gate(), new Gate()];
  const owner = moduleOf([], () => (closing.open(), client.disconnect()));
  const app = await start([LockModule.forRoot({ ...options(), clock, shutdownTimeout: 100 }), owner]);
  const locks = app.get(LockService);
  const work = locks.using('report', async () => {
    started.open();
    await closing.opened;
    await locks.using('nested', () => undefined);
  });
  await started.opened;
  await Promise.all([work, app.close()]);
  expect(events).toEqual(['locks', 'client']);
});

test('the client does not wait for a pause if the locks already refuse work', async () => {
  const app = await start([asGlobal(clientModule()), lockModule([])]);
  const locks = app.get(LockService);
  await locks.onApplicationShutdown();
  const awaitIdle = jest.spyOn(locks, 'awaitIdle');
  await app.close();
  expect([events, awaitIdle.mock.calls]).toEqual([['locks', 'client'], []]);
});

test('a consumer gets its locks during a close that nobody awaits', async () => {
  const closing = new Gate();
  const owner = moduleOf([], () => (closeClient(), closing.open()));
  const app = await start([LockModule.forRoot(options()), owner]);
  const locks = app.get(LockService);
  const closed = app.close();
  await closing.opened;
  await nextTurn();
  await locks.using('message', () => events.push('handled')).finally(() => closed);
  expect(events).toEqual(['handled', 'locks', 'client']);
});

test('the client does not wait beside a service with a URL, whose shutdownTimeout it would use up', async () => {
  const withUrl = LockModule.forRoot({ name: 'url', backend: redis(server.url) });
  await (await start([withUrl, LockModule.forRoot({ backend: redis(client) }), clientModule()])).close();
  expect(events).toEqual(['client', 'locks']);
});

test.each([
  ['do not wait in a hook', true, ['client', 'locks']],
  ['release their locks if they close after the application', false, ['locks', 'client']],
])('the separate clients of two services %s', async (_name, isInHook, expected) => {
  const other = new Redis(server.url);
  const closeBoth = (): void => [client, other].forEach((one) => one.disconnect());
  const otherLocks = LockModule.forRoot({ name: 'other', backend: redis(other) });
  const owner = moduleOf([], isInHook ? closeBoth : undefined);
  await (
    await start([LockModule.forRoot({ prefix: 'shop', backend: redis(client) }), otherLocks, owner])
  ).close();
  if (!isInHook) closeBoth();
  expect([events, (await observer.inspect('held')) !== null]).toEqual([expected, isInHook]);
});

test.each([0, 1])('a close that nobody awaits logs its %i errors', async (errors) => {
  if (errors > 0) client.quit = () => Promise.reject(new Error('planned'));
  const owner = moduleOf([{ provide: Redis, useFactory: () => client }], () => void client.quit());
  await (await start([lockModule([owner])])).close();
  await nextTurn();
  expect(log.warn.filter((line) => line.includes('failed to close'))).toHaveLength(errors);
});

test('the shutdown calls no method of a provider that is a proxy', async () => {
  const useValue = new Proxy({ valueOf: () => events.push('remote call') }, {});
  await (await start([moduleOf([{ provide: 'remote', useValue }]), lockModule([clientModule()])])).close();
  expect(events).toEqual(['locks', 'client']);
});

test('with a URL, the locks outlast the hooks of injected providers', async () => {
  const useFactory = (): LockModuleOptions => ({ ...SETTINGS, backend: redis(server.url) });
  const locks = LockModule.forRootAsync({ imports: [clientModule()], inject: [Redis], useFactory });
  await (await start([workerModule(), locks])).close();
  expect(events.slice(2)).toEqual(['locks']);
});

test('a client that is not injected can be closed after the application', async () => {
  await (await start([workerModule(), LockModule.forRoot(options())])).close();
  closeClient();
  expect(events).toEqual(['worker', 'locks', 'client']);
  expect(await observer.inspect('held')).toBeNull();
});
