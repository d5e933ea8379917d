import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, Logger, UseInterceptors } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  LeaderService,
  Locked,
  LockInterceptor,
  LockService,
  memory,
  type LockEvent,
} from 'nestjs-interlock';
import { faulty, ManualClock } from 'nestjs-interlock/testing';
import { nestLogSink } from '../../lib/nest/logging/log-sink.js';
import { failureOf, guardedApp, type GuardedApp } from '../support/apps/guarded-app.js';

let logged: string[];

beforeEach(() => {
  logged = [];
  for (const level of ['log', 'warn', 'error', 'debug'] as const) {
    jest.spyOn(Logger.prototype, level).mockImplementation((text: unknown) => {
      logged.push(`${level}: ${String(text)}`);
    });
  }
});

afterEach(() => {
  jest.restoreAllMocks();
});

const skips = ({ events }: GuardedApp): LockEvent[] => events.filter(({ type }) => type === 'skipped');

@Injectable()
class Seats {
  @Locked('seat:<0>', { wait: 0, onBusy: 'skip' })
  async skipping(_id: string): Promise<void> {}

  @Locked('seat:<0>', { wait: 0, onBusy: () => 'taken' })
  async answering(_id: string): Promise<string> {
    return 'sold';
  }

  @Cron('0 0 1 1 *')
  @Locked('seat:1', { onBusy: 'throw' })
  async throwing(): Promise<void> {}
}

@Controller('seats')
class SeatsController {
  @Get(':id')
  @UseInterceptors(LockInterceptor.on('seat:<params.id>', { wait: 0, onBusy: 'skip' }))
  show(): string {
    return 'shown';
  }
}

describe('a skipped call', () => {
  it('produces one event with its key and site, and one debug line', async () => {
    const started = await guardedApp({ providers: [Seats], controllers: [SeatsController] });
    const lease = await started.other.acquire('seat:1');
    logged = [];
    await started.app.get(Seats).skipping('1');
    await started.app.listen(0, '127.0.0.1');
    await (await fetch(`${await started.app.getUrl()}/seats/1`)).text();
    const why = 'it is held by other';
    expect(skips(started)).toEqual([
      { type: 'skipped', key: 'seat:1', site: 'Seats.skipping', why },
      { type: 'skipped', key: 'seat:1', site: 'SeatsController.show', why },
    ]);
    expect(logged.filter((line) => line.includes('skipped'))).toEqual([
      'debug: Seats.skipping was skipped ("seat:1"): it is held by other.',
      'debug: SeatsController.show was skipped ("seat:1"): it is held by other.',
    ]);
    await lease.release();
  });

  it('is not reported when onBusy returns or throws, even on a schedule', async () => {
    const started = await guardedApp({ imports: [ScheduleModule.forRoot()], providers: [Seats] });
    const lease = await started.other.acquire('seat:1');
    const seats = started.app.get(Seats);
    expect(await seats.answering('1')).toBe('taken');
    expect(await failureOf(seats.throwing())).toMatchObject({ name: 'LockTimeoutError' });
    expect(skips(started)).toEqual([]);
    await lease.release();
  });
});

describe('the log of a lock service', () => {
  it('reports each occurrence of a pending cleanup once', async () => {
    const clock = new ManualClock();
    const backend = faulty(memory({ clock }));
    const locks = new LockService(backend, { clock });
    await locks.onModuleInit();
    for (let time = 1; time <= 2; time++) {
      backend.plan = ({ method }) =>
        method === 'claim' ? 'after' : method === 'abandon' ? 'before' : undefined;
      const failure = failureOf(locks.acquire('k', { wait: 0, ttl: '5s' }));
      await clock.advance(4_000);
      expect(await failure).toMatchObject({ name: 'LockUnavailableError' });
      expect(logged).toHaveLength(time);
      expect(logged.at(-1)).toMatch(/^warn: An entry for "k" may remain on the lock server \(.+\); it is /);
      backend.plan = [];
      await clock.advance(10_000);
    }
    await locks.stop();
    expect(logged).toHaveLength(2);
  });

  it('reports the same backend error once per 30 s', async () => {
    const clock = new ManualClock();
    const backend = memory({ clock });
    let report: (error: Error) => void = () => undefined;
    const start = backend.start.bind(backend);
    backend.start = (context) => {
      report = (error) => context.report(error);
      return start(context);
    };
    const locks = new LockService(backend, { clock });
    await locks.onModuleInit();
    for (let time = 0; time < 100; time++) {
      report(new Error('the line is dead'));
      await clock.advance(100);
    }
    report(new Error('the door is shut'));
    await clock.advance(30_000);
    report(new Error('the door is shut'));
    await locks.stop();
    expect(logged).toEqual(['warn: the line is dead', 'warn: the door is shut', 'warn: the door is shut']);
  });

  it('warns of a late renewal with a remedy, once per 30 s', async () => {
    const clock = new ManualClock();
    const locks = new LockService(memory({ clock }), { clock });
    await locks.onModuleInit();
    const lease = await locks.acquire('k', { ttl: '3s' });
    for (let time = 0; time < 3; time++) {
      clock.skip(1_800);
      await clock.advance(900);
    }
    await lease.release();
    await locks.stop();
    expect(logged).toEqual([
      expect.stringMatching(/^warn: The event loop was blocked for \d+ ms, .*"k".*worker thread/),
    ]);
  });

  it('warns of a lock that is held for many times its ttl, but not of a leadership', async () => {
    const clock = new ManualClock();
    const locks = new LockService(memory({ clock }), { clock });
    await locks.onModuleInit();
    const lease = await locks.acquire('k', { ttl: '3s' });
    const leaders = new LeaderService(locks, { ttl: '3s' });
    leaders.onApplicationBootstrap();
    await leaders.waitForLeadership({ group: 'x' });
    await clock.advance(180_000);
    expect(leaders.isLeader('x')).toBe(true);
    await lease.release();
    await leaders.onModuleDestroy();
    await locks.stop();
    expect(logged.filter((line) => !line.startsWith('log: '))).toEqual([
      expect.stringMatching(/^warn: The lock "k" .* has been held for \d+ ms/),
    ]);
  });

  it('warns of high contention', async () => {
    const clock = new ManualClock();
    const locks = new LockService(memory({ clock }), { clock });
    await locks.onModuleInit();
    const lease = await locks.acquire('k');
    const waits = Array.from({ length: 1_100 }, () => failureOf(locks.acquire('k', { wait: 100 })));
    await clock.advance(1_000);
    await Promise.all(waits);
    await lease.release();
    await locks.stop();
    expect(logged).toEqual([
      expect.stringMatching(/^warn: 1001 callers in this process are waiting for .*"k"/),
    ]);
  });

  it("logs a listener's error with its cause, and without a statement's parameters", async () => {
    const locks = new LockService(memory());
    await locks.onModuleInit();
    const error = new Error('Failed query: insert\nparams: secret', { cause: new Error('disk full') });
    locks.events$.subscribe(() => {
      throw Object.assign(error, { params: ['secret'] });
    });
    await locks.using('k', () => undefined);
    await locks.stop();
    expect(logged).toEqual([expect.stringMatching(/subscribed: Failed query: insert: disk full$/)]);
  });

  it('warns of a throwing listener and keeps it subscribed', async () => {
    const locks = new LockService(memory());
    await locks.onModuleInit();
    let received = 0;
    locks.events$.subscribe(() => {
      received++;
      throw new Error('out of paper');
    });
    await locks.using('k', () => undefined);
    await locks.stop();
    expect(received).toBe(2);
    expect(logged).toEqual(['warn: A listener of events$ threw and remains subscribed: out of paper']);
  });

  it('reports a server going down and recovering', async () => {
    const backend = memory();
    let error: string | undefined;
    backend.nodes = async () => [
      {
        node: 'a:1',
        role: 'primary',
        state: error === undefined ? 'up' : 'down',
        ...(error !== undefined && { error }),
      },
    ];
    const locks = new LockService(backend);
    await locks.onModuleInit();
    for (error of [undefined, 'connection refused', 'connection refused', undefined]) {
      await locks.health({ maxAge: 0 });
    }
    await locks.stop();
    expect(logged).toEqual([
      'warn: The lock server a:1 (primary) is down: connection refused',
      'log: The lock server a:1 (primary) is up again.',
    ]);
  });

  it('escapes line breaks and terminal control characters in keys', async () => {
    const locks = new LockService(memory());
    await locks.onModuleInit();
    await locks.acquire('k\nwarn: all is lost\x1b[2J\x9b31m\u202e');
    await locks.stop();
    expect(logged).toEqual([
      expect.stringMatching(/^warn: The lock "k\\nwarn: all is lost\\u001b\[2J\\u009b31m\\u202e" \(fence/),
    ]);
  });

  it('escapes line breaks in any message, and indents those in a stack', () => {
    const error = jest.spyOn(Logger.prototype, 'error').mockImplementation(() => undefined);
    nestLogSink('JobService').error(
      'The run sync\nWARN forged failed',
      'Error: sync\nWARN forged\r\n    at run (a.js:1)\nCaused by: Error: refused',
    );
    expect(error.mock.calls).toEqual([
      [
        'The run sync\\nWARN forged failed',
        'Error: sync\n  WARN forged\\u000d\n    at run (a.js:1)\nCaused by: Error: refused',
      ],
    ]);
  });

  it('omits acquisitions, waits, timeouts and releases', async () => {
    const locks = new LockService(memory());
    await locks.onModuleInit();
    await locks.using('k', { reentrant: false }, () => locks.tryAcquire('k', { reentrant: false }));
    await locks.stop();
    expect(logged).toEqual([]);
  });
});

describe('an election', () => {
  it('emits elected and deposed events with the term', async () => {
    const started = await guardedApp({});
    const leaders = started.app.get(LeaderService);
    const { term } = await leaders.waitForLeadership({ group: 'reports' });
    await leaders.resign('reports');
    const reported = started.events.filter(({ type }) => type === 'elected' || type === 'deposed');
    expect(reported).toEqual([
      { type: 'elected', group: 'reports', term },
      { type: 'deposed', group: 'reports', term },
    ]);
    expect(logged.filter((line) => line.includes('"reports"'))).toEqual([
      `log: This instance now leads "reports" (term ${term}).`,
      `log: This instance no longer leads "reports" (term ${term}).`,
    ]);
    const acquired = started.events.find(({ type }) => type === 'acquired');
    expect(acquired).toMatchObject({ key: 'leader:reports', pattern: 'leader:reports' });
  });
});

describe('the pattern of a guarded method', () => {
  it('is its templates, its name for a key function, or the pattern option', async () => {
    class Orders {
      @Locked('order:<0>')
      async one(_id: string): Promise<void> {}

      @Locked(['a:<0>', 'b:<0>'])
      async two(_id: string): Promise<void> {}

      @Locked((id: string) => `order:${id}`)
      async three(_id: string): Promise<void> {}

      @Locked((id: string) => `order:${id}`, { pattern: 'order:*' })
      async four(_id: string): Promise<void> {}
    }
    const started = await guardedApp({ providers: [Orders] });
    const orders = started.app.get(Orders);
    for (const method of ['one', 'two', 'three', 'four'] as const) await orders[method]('7');
    expect(
      started.events.flatMap((event) => (event.type === 'acquired' ? [[event.key, event.pattern]] : [])),
    ).toEqual([
      ['order:7', 'order:<0>'],
      ['a:7', 'a:<0>, b:<0>'],
      ['b:7', 'a:<0>, b:<0>'],
      ['order:7', 'Orders.three'],
      ['order:7', 'order:*'],
    ]);
  });
});
