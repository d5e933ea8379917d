import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobService,
  LockModule,
  LockService,
  LockUnavailableError,
  type LockBackend,
} from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { times } from '../support/backends/batches.js';
import { MARIADB_DATABASE } from '../support/backends/sql-databases.js';
import { failure } from '../support/failure.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { PostgresProxyConnection } from '../support/network/sql-protocol.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

interface Server {
  readonly url: string;
  stop(): Promise<void>;
}

interface Backend {
  readonly name: string;
  /** More than the backend's request limit. */
  readonly calls: number;
  start(): Promise<Server>;
  connect(url: string): LockBackend;
}

const BACKENDS: readonly Backend[] = [
  {
    name: 'PostgreSQL',
    calls: 40,
    start: () => PostgresServer.start(),
    connect: (url) => postgres(url, { schema: 'public' }),
  },
  { name: 'MariaDB', calls: 40, start: () => MariadbServer.start(), connect: (url) => mysql(url) },
  { name: 'Redis', calls: 600, start: () => RedisServer.start(), connect: (url) => redis(url) },
];

type Call = (app: TestingModule, name: string) => Promise<unknown>;

const CALLS: readonly [string, Call][] = [
  ['broadcasts', (app, name) => app.get(SignalService).broadcast(name)],
  ['unicasts', (app, name) => app.get(SignalService).unicast(name)],
  ['adds to many counters', (app, name) => app.get(CounterService).add(name)],
  ['adds to one counter', (app) => app.get(CounterService).add('hot')],
  ['latches', (app, name) => app.get(LatchService).open(name, { count: 1 })],
  ['barrier resets', (app, name) => app.get(BarrierService).reset(name, 1)],
  ['pushes', (app, name) => app.get(QueueService).push(name, 1)],
  ['queue pauses', (app, name) => app.get(QueueService).pause(name)],
  ['inspections', (app, name) => app.get(LockService).inspect(name)],
  [
    'stored jobs',
    (app, name) => app.get(JobService).schedule(name, { handler: 'remind', at: Date.now() + 3_600_000 }),
  ],
];

describe.each(variants(BACKENDS))('shutdown on $name', ({ calls, start, connect }) => {
  let server: Server;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  it.each(CALLS)('completes the %s that were called before it', async (_, call) => {
    const timeouts = { callTimeout: '10s', shutdownTimeout: '30s', startTimeout: '1m' } as const;
    const locks = LockModule.forRoot({ backend: connect(server.url), prefix: 'interlock', ...timeouts });
    const imports = [locks, QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
    const app = await (await Test.createTestingModule({ imports }).compile()).init();
    await call(app, 'first');
    const results = Promise.allSettled(times(calls, (nth) => call(app, `name-${nth}`)));
    await app.close();
    const errors = (await results).flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : []));
    expect(errors.slice(0, 1)).toEqual([]);
  });

  it.each<[string, Call]>([...CALLS, ['reads of stored jobs', (app) => app.get(JobService).schedules()]])(
    'refuses the further %s of a loop',
    async (_, call) => {
      const timeouts = { callTimeout: '10s', shutdownTimeout: '30s', startTimeout: '1m' } as const;
      const locks = LockModule.forRoot({ backend: connect(server.url), prefix: 'interlock', ...timeouts });
      const imports = [locks, QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
      const app = await (await Test.createTestingModule({ imports }).compile()).init();
      await call(app, 'first');
      const loop = async (): Promise<void> => {
        for (let nth = 0; nth < 1_000; nth++) await call(app, `loop-${nth}`);
      };
      await Promise.all([expect(loop()).rejects.toThrow(LockUnavailableError), app.close()]);
    },
  );
});

describe.each(BACKENDS)('a sender that shuts down on $name', ({ start, connect }) => {
  let server: Server;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  class Handler {
    @OnSignal('export')
    handle(): void {}
  }
  const open = async (shutdownTimeout: number, ...providers: Type[]): Promise<TestingModule> => {
    const timeouts = { callTimeout: '1m', shutdownTimeout, startTimeout: '1m' } as const;
    const imports = [
      LockModule.forRoot({ backend: connect(server.url), prefix: 'interlock', ...timeouts }),
      SignalModule.forRoot(),
    ];
    return (await Test.createTestingModule({ imports, providers }).compile()).init();
  };

  it.each(['before', 'during'])('gets the acknowledgements of signals sent %s the shutdown', async (when) => {
    const [receiver, sender] = [await open(30_000, Handler), await open(30_000)];
    const signals = sender.get(SignalService);
    await until(() => signals.unicast('export'), 'the handler is subscribed');
    if (when === 'during') await signals.beforeApplicationShutdown();
    const results: unknown[] = [];
    const record = (result: unknown): void => void results.push(result);
    for (const call of [...times(20, () => signals.unicast('export')), signals.broadcast('export')])
      call.then(record, record);
    await sender.close();
    await receiver.close();
    expect(results.map(Number)).toEqual(times(21, () => 1));
  });
});

it('a shutdown neither withdraws nor rejects a unicast that is not acknowledged, and ends although the clock has stopped', async () => {
  await using server = await MariadbServer.start();
  const clock = new ManualClock();
  const open = async (options = {}): Promise<TestingModule> => {
    const timeouts = { callTimeout: '3s', shutdownTimeout: '1m', startTimeout: '1m' } as const;
    const imports = [
      LockModule.forRoot({ backend: mysql(server.url), prefix: 'interlock', ...timeouts, ...options }),
      SignalModule.forRoot(),
    ];
    return (await Test.createTestingModule({ imports }).compile()).init();
  };
  const [receiver, sender] = [await open(), await open({ clock })];
  const admin = await MARIADB_DATABASE.connect(server.url);
  const countRows = async (table: string): Promise<number> =>
    (await admin.rows(`SELECT 1 FROM interlock_signal_${table}_v1`)).length;
  const waiting = failure(receiver.get(SignalService).wait('export', { timeout: '1m' }));
  await until(async () => (await countRows('wait')) > 0, 'the subscription');
  // As after a crash, the subscription stays on the server.
  await receiver.get(LockService).stop();
  const signals = sender.get(SignalService);
  const unicast = failure(signals.unicast('export'));
  await until(async () => (await countRows('mail')) === 2, 'the unicast and its claim');
  const closing = sender.close().then(() => 'closed');
  // The application's consumers may still be running during that wait.
  expect(await sender.get(LockService).using('message', () => 'handled')).toBe('handled');
  expect(await Promise.race([unicast, closing])).toBe('closed');
  expect(await countRows('mail')).toBe(2);
  await Promise.all([receiver.close(), waiting, admin.end(), clock.advance(60_000), unicast]);
});

it.each([
  [0, 'signal settled'],
  [5_000, 'locks closed'],
])(
  'a pending signal delays the locks only within shutdownTimeout: after %i ms, %s first',
  async (elapsedMs, first) => {
    await using server = await RedisServer.start();
    const clock = new ManualClock();
    const imports = [
      LockModule.forRoot({ backend: redis(server.url), prefix: 'interlock', clock }),
      SignalModule.forRoot(),
    ];
    const sender = await (await Test.createTestingModule({ imports }).compile()).init();
    const signals = sender.get(SignalService);
    await signals.onModuleDestroy();
    await clock.advance(elapsedMs);
    const events: string[] = [];
    const { signal } = await sender.get(LockService).acquire('work');
    // The result takes a few more microtasks to reach its caller.
    signal.addEventListener('abort', () => process.nextTick(() => events.push('locks closed')));
    const record = (): number => events.push('signal settled');
    void signals.broadcast('export').then(record, record);
    await sender.get(LockService).onApplicationShutdown();
    await sender.close();
    expect(events[0]).toBe(first);
  },
);

it('a subscriber that shuts down returns the unicasts that it was claiming', async () => {
  await using server = await PostgresServer.start();
  await using wire = await FaultProxy.to(server.port, Math.random, PostgresProxyConnection);
  const open = async (port: number, ...providers: Type[]): Promise<TestingModule> => {
    const backend = postgres(server.url.replace(`:${server.port}`, `:${port}`), { schema: 'public' });
    const imports = [LockModule.forRoot({ backend, prefix: 'interlock' }), SignalModule.forRoot()];
    return (await Test.createTestingModule({ imports, providers }).compile()).init();
  };
  let handled = 0;
  let closing: Promise<void> | undefined;
  class Handler {
    @OnSignal('work')
    handle(): void {
      if (++handled === 3) closing = receiver.close();
    }
  }
  const [receiver, sender] = [await open(wire.port, Handler), await open(server.port)];
  const signals = sender.get(SignalService);
  await until(() => signals.unicast('work'), 'the handler is subscribed');
  wire.latencyMs = 20;
  const results = await Promise.all(times(100, () => signals.unicast('work')));
  await closing;
  await sender.close();
  expect(results.filter(Boolean)).toHaveLength(handled - 1);
});
