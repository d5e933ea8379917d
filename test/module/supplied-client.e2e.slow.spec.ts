import { once } from 'node:events';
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
import { IS_NEST_10 } from '../../lib/nest/internals/nest-version.js';
import { proxyingInstrument } from '../support/apps/instrument.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { times } from '../support/backends/batches.js';
import { Gate } from '../support/gate.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { spawnNode, TestProcess } from '../support/processes/test-process.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until, untilReady } from '../support/until.js';

const log = recordLog();
let server: RedisServer;
let observer: LockService;
let client: Redis;
let events: string[];
/** A failed test leaves work and services running, which would keep Jest from exiting. */
const cleanups: (() => unknown)[] = [];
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
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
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
  const locks = app.get(LockService);
  cleanups.push(() => locks.stop());
  const { signal } = await locks.acquire('held');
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

/** Resolves when the module has begun to wait for the running work. Rejects if the shutdown goes on without that wait. */
async function startOfWait(): Promise<void> {
  const wait = jest.spyOn(RunningWork.prototype, 'awaitCurrent');
  const finish = jest.spyOn(RunningWork.prototype, 'finish');
  const hasGoneOn = (): boolean => finish.mock.calls.length > 0 || events.includes('client');
  await until(() => wait.mock.calls.length > 0 || hasGoneOn(), 'the wait for running work');
  expect(wait).toHaveBeenCalled();
}

/** Awaits a promise that a faulty shutdown would leave pending, with the time limit of `until`. */
async function settled<T>(promise: Promise<T>, what: string): Promise<T> {
  let isSettled = false;
  void Promise.allSettled([promise]).then(() => (isSettled = true));
  await until(() => isSettled, what);
  return promise;
}

/** Starts locked work, which lasts until the gate opens. */
async function startWork(locks: LockService, key = 'report') {
  const [started, resumed] = [new Gate(), new Gate()];
  const work = locks.once(key, { within: '1h' }, async () => {
    started.open();
    await resumed.opened;
    events.push(key);
  });
  cleanups.push(() => resumed.open());
  await Promise.race([started.opened, work]);
  return { work, resumed };
}

describe.each([false, true])('instrumented: %s', (isInstrumented) => {
  test.each(Object.entries(LAYOUTS))(
    'work and requests finish before the client is closed by %s',
    async (_, layout) => {
      const app = await start(layout(), isInstrumented);
      const { work, resumed } = await startWork(app.get(LockService));
      const requests = resumed.opened.then(() =>
        Promise.allSettled([app.get(QueueService).push('mail', 1), app.get(CounterService).add('sold')]),
      );
      await Promise.all([startOfWait().then(() => resumed.open()), app.close(), work]);

      expect(events.filter((event) => ['report', 'client'].includes(event))).toEqual(['report', 'client']);
      expect(await observer.inspect('held')).toBeNull();
      expect(await requests).toMatchObject(times(2, () => ({ status: 'fulfilled' })));
      expect(await observer.clearOnce('report')).toBe(true);
      expect(log.warn).toEqual([expect.stringMatching(/"held" .+ the service was shut down/)]);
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
});

test('the hook that closes the client can use locks before and after that', async () => {
  const owner = moduleOf([{ provide: Redis, useFactory: () => client }], async () => {
    await app.get(LockService).using('flush', () => events.push('before'));
    const reply = client.quit();
    await app.get(LockService).using('flush', () => events.push('after'));
    events.push(await reply);
  });
  const app = await start([lockModule([owner])]);
  await app.close();
  expect(events).toEqual(['before', 'after', 'OK', 'locks']);
});

test.each(['after', 'while'])('a health check %s the client closes finds the server up', async (when) => {
  let states: string[] = [];
  const owner = moduleOf([{ provide: Redis, useFactory: () => client }], async () => {
    if (when === 'after') await Promise.all([client.quit(), once(client, 'end')]);
    else
      jest.spyOn(client, 'info').mockImplementationOnce(() => {
        client.disconnect();
        return client.info();
      });
    states = (await app.get(LockService).health({ maxAge: 0 })).nodes.map(({ state }) => state);
  });
  const app = await start([lockModule([owner])]);
  await app.close();
  expect([states, log.warn.filter((line) => line.includes('is down'))]).toEqual([['up'], []]);
});

test('a worker that stops after the client has closed still gets its locks', async () => {
  const worker = moduleOf([], async () => {
    await until(() => events.includes('client'), 'the client to close');
    await app.get(LockService).once('message', { within: '1h' }, () => events.push('handled'));
  });
  // Nest 10 shuts modules down in the order of their imports.
  const modules = [asGlobal(worker), asGlobal(clientModule())];
  const app = await start([...(IS_NEST_10 ? modules.reverse() : modules), lockModule([])]);
  await app.close();
  expect(events).toEqual(['client', 'handled', 'locks']);
  expect(await observer.clearOnce('message')).toBe(true);
});

test('work that starts during the wait gets its lock, but does not delay the hooks', async () => {
  const app = await start([LockModule.forRoot(options()), clientModule()]);
  const locks = app.get(LockService);
  const first = await startWork(locks, 'first');
  const [waiting, closed] = [startOfWait(), app.close()];
  await waiting;
  const second = await startWork(locks, 'second');
  first.resumed.open();
  await until(() => events.includes('client'), 'the client to close');
  second.resumed.open();
  await Promise.all([first.work, second.work, closed]);
  expect(events).toEqual(['first', 'client', 'second', 'locks']);
  expect(await observer.clearOnce('second')).toBe(true);
});

test('the wait ends at shutdownTimeout', async () => {
  const clock = new ManualClock();
  const settings = { ...options(), clock, ttl: '1h', shutdownTimeout: 5_000 } as const;
  const app = await start([LockModule.forRoot(settings), clientModule()]);
  const { work, resumed } = await startWork(app.get(LockService));
  const [waiting, closed] = [startOfWait(), app.close()];
  await waiting;
  await clock.advance(4_999);
  expect(events).toEqual([]);
  await clock.advance(1);
  await settled(closed, 'the end of the shutdown');
  expect(events).toEqual(['client', 'locks']);
  resumed.open();
  await Promise.allSettled([work]);
});

test('two services with separate clients both finish their work and release their locks', async () => {
  const other = new Redis(server.url);
  const otherLocks = LockModule.forRoot({ ...SETTINGS, name: 'other', backend: redis(other) });
  const owner = moduleOf([], () => [client, other].forEach((one) => one.disconnect()));
  const app = await start([LockModule.forRoot(options()), otherLocks, owner]);
  const locks = app.get<LockService>(lockServiceToken('other'));
  cleanups.push(async () => {
    await locks.stop();
    other.disconnect();
  });
  await locks.acquire('other');
  const { work, resumed } = await startWork(locks);
  await Promise.all([startOfWait().then(() => resumed.open()), app.close(), work]);
  expect(events).toEqual(['report', 'client', 'locks']);
  expect([await observer.inspect('held'), await observer.inspect('other')]).toEqual([null, null]);
});

test('with a URL, the hooks do not wait for running work', async () => {
  const app = await start([LockModule.forRoot({ ...SETTINGS, backend: redis(server.url) }), clientModule()]);
  const { work, resumed } = await startWork(app.get(LockService));
  const closed = app.close();
  await until(() => events.includes('client'), 'the hook');
  resumed.open();
  await Promise.all([work, closed]);
  expect(events).toEqual(['client', 'report', 'locks']);
});

test('SIGTERM lets running work finish after onModuleDestroy has closed the client', async () => {
  const program = 'test/module/supplied-client-child';
  await using library = await CompiledLibrary.make(program);
  await using app = new TestProcess(spawnNode([library.pathOf(program), server.url]));
  const lines: string[] = [];
  app.onLine((line) => lines.push(line));
  await untilReady(() => lines.includes('started'), 'the work to start');
  app.child.kill('SIGTERM');
  await settled(once(app.child, 'close'), 'the exit of the application');
  expect(lines).toEqual(['started', 'finished']);
  expect(await observer.inspect('held')).toBeNull();
  expect(await observer.clearOnce('report')).toBe(true);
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
