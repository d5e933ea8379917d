import { request } from 'node:http';
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import {
  Controller,
  Get,
  Injectable,
  Logger,
  Param,
  Post,
  UseInterceptors,
  type NestInterceptor,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  lastValueFrom,
  mergeMap,
  NEVER,
  Observable,
  of,
  race,
  startWith,
  Subject,
  take,
  throwError,
} from 'rxjs';
import {
  detached,
  LeaderOnly,
  LeaderService,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  memory,
  MemoryServer,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { Gate } from '../support/gate.js';
import { guardedApp, ConcurrencyProbe, turns } from '../support/apps/guarded-app.js';
import { closeLater, serve } from '../support/apps/http-app.js';
import { adapterOf, PLATFORMS } from '../support/apps/platforms.js';
import { until } from '../support/until.js';

const HOLD = { holdUntil: 'request' } as const;
const thrice = (call: () => Promise<unknown>) => Promise.all([1, 2, 3].map(call));

function captureWarnings(): string[] {
  const lines: string[] = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void lines.push(String(line)));
  return lines;
}
afterEach(() => void jest.restoreAllMocks());

describe("holdUntil: 'request'", () => {
  test.each([true, false])(
    'holds until the scope ends and serializes repeated calls (reentrant: %s)',
    async (reentrant) => {
      const { locks, other } = await guardedApp({}, { reentrant });
      const probe = new ConcurrencyProbe();
      const work = locks.scope(async () => {
        await thrice(() => locks.using('k', HOLD, ({ fence }) => probe.visit(fence)));
        await thrice(() => locks.using('k', ({ fence }) => probe.visit(fence)));
        expect(await other.tryAcquire('k')).toBeNull();
        expect(await detached(() => locks.tryAcquire('k'))).toBeNull();
        throw new Error('rollback');
      });
      await expect(work).rejects.toThrow('rollback');
      expect([probe.peak, new Set(probe.visits).size, locks.gauges.held]).toEqual([1, 1, 0]);
    },
  );

  test('outlasts an enclosing lock on the same key', async () => {
    const { locks } = await guardedApp({});
    await locks.scope(async () => {
      await locks.using('k', () => locks.using('k', HOLD, () => 1));
      expect(locks.gauges.held).toBe(1);
      await locks.using('k', () => 1);
    });
  });

  test('is rejected without a boundary, and when the boundary ends during the wait', async () => {
    const { locks, other } = await guardedApp({});
    await expect(locks.using('k', HOLD, () => 1)).rejects.toThrow('locks.scope(');
    const lease = await other.acquire('k');
    const [late] = await locks.scope(() => [locks.using('k', HOLD, () => 1)]);
    await Promise.all([expect(late).rejects.toThrow('locks.scope('), lease.release()]);
  });

  test('has no request boundary with requestScope: false', async () => {
    @Controller()
    class Api {
      @Get() @Locked('k', HOLD) async get(): Promise<void> {}
    }
    for (const [requestScope, status] of [
      [true, 200],
      [false, 500],
    ] as const) {
      const http = await serve({ imports: [LockModule.forRoot({ requestScope })], controllers: [Api] });
      expect((await http.get('/')).status).toBe(status);
    }
  });
});

describe('reentrancy', () => {
  test("'serial' runs siblings one at a time at every level", async () => {
    const { locks } = await guardedApp({}, { reentrant: 'serial' });
    const probe = new ConcurrencyProbe();
    await locks.using('k', () =>
      thrice(() => locks.using('k', () => thrice(() => locks.using('k', () => probe.visit(1))))),
    );
    expect([probe.peak, probe.visits.length]).toEqual([1, 9]);
  });

  test("'serial' honors wait and signal", async () => {
    const { locks, clock } = await guardedApp({}, { reentrant: 'serial' });
    await locks.using('k', async () => {
      const first = await locks.acquire('k');
      await Promise.all([
        expect(locks.acquire('k', { wait: 50 })).rejects.toThrow('in this process'),
        clock.advance(50),
      ]);
      const controller = new AbortController();
      const waiting = locks.acquire('k', { signal: controller.signal });
      controller.abort(new Error('stop'));
      await expect(waiting).rejects.toThrow('stop');
      await first.release();
      await locks.using('k', { wait: 0 }, () => 1);
    });
  });

  test('detached() leaves the lock context', async () => {
    const { locks } = await guardedApp({});
    expect(await locks.using('k', () => detached(() => locks.tryAcquire('k')))).toBeNull();
  });

  test('overlapping entries are reported once per call site', async () => {
    const { locks } = await guardedApp({}, { reentrant: true });
    const warnings = captureWarnings();
    await locks.using('k', async () => {
      await locks.using('k', () => locks.using('k', () => 1));
      expect(warnings).toEqual([]);
      await thrice(() => locks.using('k', () => turns()));
      await thrice(() => locks.using('k', () => turns()));
    });
    expect(warnings).toEqual(Array(2).fill(expect.stringContaining('mutual-exclusion.e2e.spec')));
  });
});

describe('the subscriber of a locked Observable', () => {
  @Injectable()
  class Feed {
    @Locked('k') read(source: Observable<number>): Observable<number> {
      return source;
    }
  }

  test.each([
    ['concurrent calls, finite source', Infinity, of(1, 2, 3)],
    ['concurrent calls, endless source', Infinity, NEVER.pipe(startWith(1, 2, 3))],
    ['sequential calls, endless source', 1, NEVER.pipe(startWith(1, 2, 3))],
  ])('enters one call at a time: %s', async (_, concurrency, source) => {
    const { app, locks } = await guardedApp({ providers: [Feed] });
    const probe = new ConcurrencyProbe();
    await lastValueFrom(
      app
        .get(Feed)
        .read(source)
        .pipe(
          mergeMap((n) => locks.using('k', () => probe.visit(n)), concurrency),
          take(3),
        ),
    );
    expect([probe.peak, probe.visits]).toEqual([1, [1, 2, 3]]);
  });
});

describe.each(PLATFORMS)('on %s', (platform) => {
  async function start() {
    const probe = new ConcurrencyProbe();
    const timeout = new Subject<void>();
    const pipe = new Gate();
    const cutShort: NestInterceptor = {
      intercept: (_, next) =>
        race(next.handle(), timeout.pipe(mergeMap(() => throwError(() => new Error('timeout'))))),
    };
    const slowCommit: NestInterceptor = {
      intercept: async (_, next) => of(await probe.stay(await lastValueFrom(next.handle()))),
    };
    const lock = LockInterceptor.on('k', { wait: Infinity });
    @Controller()
    class Api {
      constructor(private readonly locks: LockService) {}

      @Post('interceptor') @UseInterceptors(lock, cutShort) pay(): Promise<number> {
        return probe.stay(1);
      }

      @Post('commit')
      @UseInterceptors(cutShort, slowCommit)
      @Locked('k', HOLD)
      async commit(): Promise<void> {}

      @Post('hold') @UseInterceptors(cutShort) async hold(): Promise<number> {
        await this.locks.using('k', HOLD, () => 1);
        return probe.stay(1);
      }

      @Post('pipe/:id') @UseInterceptors(lock, cutShort) piped(
        @Param('id', { transform: () => pipe.opened }) id: unknown,
      ): Promise<unknown> {
        return probe.visit({ id });
      }
    }
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      controllers: [Api],
    }).compile();
    const options = { logger: false, forceCloseConnections: true } as const;
    const app = closeLater(module.createNestApplication(await adapterOf(platform), options));
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    const timeOut = async (path: string): Promise<void> => {
      const response = fetch(`${url}/${path}`, { method: 'POST' });
      await until(() => timeout.observed, 'the request arrives');
      await turns();
      timeout.next();
      expect(await (await response).json()).toMatchObject({ statusCode: 500 });
    };
    return { room: probe, pipe, url, timeOut, locks: app.get(LockService) };
  }

  test.each(['interceptor', 'hold', 'commit'])(
    'a timeout responds while the handler keeps its lock (%s)',
    async (path) => {
      const { room: probe, locks, timeOut } = await start();
      await timeOut(path);
      expect([probe.inside, locks.gauges.held]).toEqual([1, 1]);
      probe.open();
      await until(() => locks.gauges.held === 0, 'the lock is released');
    },
  );

  test('a timeout during a pipe keeps the handler from starting unlocked', async () => {
    const { room: probe, pipe, locks, timeOut } = await start();
    await timeOut('pipe/1');
    expect(locks.gauges.held).toBe(1);
    pipe.open();
    await until(() => locks.gauges.held === 0, 'the lock is released');
    expect([probe.visits.length, probe.inside]).toEqual([1, 0]);
  });

  test('a disconnected client leaves the wait queue', async () => {
    const { room: probe, locks, url } = await start();
    const lease = await locks.acquire('k');
    const client = request(`${url}/interceptor`, { method: 'POST' })
      .on('error', () => undefined)
      .end();
    await until(() => locks.gauges.waiting === 1, 'the request waits');
    client.destroy();
    await until(() => locks.gauges.waiting === 0, 'the request leaves');
    await lease.release();
    await turns();
    expect(probe.visits).toEqual([]);
  });
});

test('adopt with once has exactly one winner', async () => {
  const { locks, other, clock } = await guardedApp({});
  const sent = await locks.acquire('k', { renew: false });
  const handle = sent.handle();
  await sent[Symbol.asyncDispose]();
  const results = await Promise.allSettled(
    [locks, other, locks].map((one) => one.adopt(handle, { once: true })),
  );
  const winners = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  expect(winners).toHaveLength(1);
  await clock.advance(100_000);
  await expect(other.adopt(handle, { once: true })).rejects.toThrow('already adopted');
  expect(await winners[0]?.release()).toBe(true);
  await clock.advance(31_000);
  await expect(other.adopt(handle, { once: true })).rejects.toMatchObject({ reason: 'gone' });
});

test('a timeout names a holder in this process and the keys that the caller holds', async () => {
  const { locks, clock } = await guardedApp({});
  const lease = await locks.acquire('a');
  await Promise.all([
    expect(locks.acquire('a', { wait: 50 })).rejects.toThrow('in this process'),
    clock.advance(400),
  ]);
  await locks.using('b', async () => {
    await expect(locks.acquire('a', { wait: 0 })).rejects.toThrow('holds "b"');
    await expect(locks.acquire('b', { wait: 0, reentrant: false })).rejects.toThrow('waiting for itself');
    await locks.using('b', { wait: 0, reentrant: 'serial' }, () => 1);
  });
  await lease.release();
});

test('inspect() and whoLeads() serialize to JSON', async () => {
  const { app } = await serve({ imports: [LockModule.forRoot()] });
  const { term } = await app.get(LeaderService).waitForLeadership();
  const results = [
    await app.get(LeaderService).whoLeads(),
    await app.get(LockService).inspect('leader:default'),
  ];
  expect(JSON.parse(JSON.stringify(results))).toMatchObject([
    { term: String(term) },
    { holders: [{ fence: String(term) }] },
  ]);
});

test('a consumer with @LeaderOnly on an observer leaves messages for the leader', async () => {
  const deliveries: number[] = [];
  @Injectable()
  class Worker {
    @Consumes('mail') @LeaderOnly() async send(message: { deliveries: number }): Promise<void> {
      deliveries.push(message.deliveries);
    }
  }
  const server = new MemoryServer();
  const start = (options: LockModuleOptions) =>
    serve({
      imports: [LockModule.forRoot({ backend: memory({ server }), ...options }), QueueModule.forRoot()],
      providers: [Worker],
    });
  const { app } = await start({ leadership: { candidate: false } });
  await app.get(QueueService).push('mail', 1);
  await start({});
  await until(() => deliveries.length > 0, 'the leader receives it');
  expect(deliveries).toEqual([1]);
});
