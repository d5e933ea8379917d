import { describe, expect, it } from '@jest/globals';
import { Injectable, Module, Scope, type OnModuleInit } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  LockConfigurationError,
  Locked,
  LockModule,
  lockServiceToken,
  LockUnavailableError,
  memory,
} from 'nestjs-interlock';
import { faulty, ManualClock } from 'nestjs-interlock/testing';
import { firstValueFrom, Observable, of } from 'rxjs';
import { failureOf, guardedApp, turns } from '../support/apps/guarded-app.js';

const runs: string[] = [];
/** The lock state observed by each body that ran. */
const ran = (what: string): string => {
  runs.push(what);
  return what;
};

@Injectable()
class Seats {
  @Locked('seat:<id>', { wait: '1s' })
  async sell(id: string): Promise<string> {
    return ran(`sell ${id}`);
  }

  @Locked('seats', { onBusy: 'skip' })
  list(): Observable<string> {
    return of(ran('list'));
  }

  @Locked('seats', { locks: 'billing' })
  async bill(): Promise<string> {
    return ran('bill');
  }
}

const WHY =
  'no module imports LockModule.forRoot(); the instance was created with "new" or by a request-scoped factory; its constructor calls the method; or it comes from a factory or is a dependency of LockModule.forRootAsync, and the application is not running. Import the module, let Nest create the instance and call the method after initialization; in unit tests use LockTestingModule or provideLocks() from nestjs-interlock/testing, or call its passThroughByDefault() in a setup file. Nothing has run.';

/** Collects the errors of all three kinds of method; no body may run. */
async function refusals(seats: Seats): Promise<unknown[]> {
  runs.length = 0;
  const errors = [
    await failureOf(seats.sell('1')),
    await failureOf(firstValueFrom(seats.list())),
    await failureOf(seats.bill()),
  ];
  await turns();
  expect(runs).toEqual([]);
  return errors;
}

describe('a locked method', () => {
  it('never runs the body for new Service(), and says why', async () => {
    const [sell, list, bill] = await refusals(new Seats());
    expect(sell).toBeInstanceOf(LockConfigurationError);
    expect(list).toBeInstanceOf(LockConfigurationError);
    expect((sell as Error).message).toBe(
      `Seats.sell is guarded by a lock, but no lock service was injected into this instance. Possible causes: ${WHY}`,
    );
    expect((list as Error).message).toContain('Seats.list is guarded by a lock');
    expect((bill as Error).message).toContain("LockModule.forRoot({ name: 'billing' })");
  });

  it('never runs the body without a module', async () => {
    const module = await Test.createTestingModule({ providers: [Seats] }).compile();
    const app = module.createNestApplication({ logger: false });
    await app.init();
    const errors = await refusals(app.get(Seats));
    expect(errors).toEqual(Array(3).fill(expect.any(LockConfigurationError)));
    expect((errors[0] as Error).message).toContain(WHY);
    await app.close();
  });

  it('never runs the body with a module of another name', async () => {
    const { app } = await guardedApp({ providers: [Seats] }, { name: 'billing' });
    const seats = app.get(Seats);
    expect(await failureOf(seats.sell('1'))).toBeInstanceOf(LockConfigurationError);
    expect(runs).toEqual([]);
    expect(await seats.bill()).toBe('bill');
  });

  it('never runs the body of a factory-created instance before startup injects its locks', async () => {
    const early: Promise<unknown>[] = [];
    const make = (): Seats => {
      const seats = new Seats();
      early.push(failureOf(seats.sell('1')));
      return seats;
    };
    runs.length = 0;
    const { app, events } = await guardedApp({ providers: [{ provide: Seats, useFactory: make }] });
    expect(await Promise.all(early)).toEqual([expect.any(LockConfigurationError)]);
    expect(runs).toEqual([]);
    expect(await app.get(Seats).sell('2')).toBe('sell 2');
    expect(events).toMatchObject([{ type: 'acquired', key: 'seat:2' }, { type: 'released' }]);
  });

  it('never runs the body of an instance from a request-scoped factory, and says why', async () => {
    const perRequest = { provide: Seats, scope: Scope.REQUEST, useFactory: () => new Seats() };
    const { app } = await guardedApp({ providers: [perRequest] });
    const [sell] = await refusals(await app.resolve(Seats));
    expect((sell as Error).message).toContain('or by a request-scoped factory');
  });

  it('never runs the body of a factory-created instance whose module cannot access the locks', async () => {
    @Module({ imports: [LockModule.forRoot({ global: false })] })
    class Elsewhere {}
    const module = await Test.createTestingModule({
      imports: [Elsewhere],
      providers: [{ provide: Seats, useFactory: () => new Seats() }],
    }).compile();
    await module.init();
    await refusals(module.get(Seats));
    await module.close();
  });

  it('never runs the body without its instance', async () => {
    const { app } = await guardedApp({ providers: [Seats] });
    const { sell } = app.get(Seats);
    runs.length = 0;
    expect(await failureOf(Reflect.apply(sell, undefined, ['1']))).toEqual(
      new LockConfigurationError(
        'Seats.sell is guarded by a lock, but was called without its instance as "this", so there is no lock service. Call it as a method, or bind it. Nothing has run.',
      ),
    );
    expect(await failureOf(Reflect.apply(sell, {}, ['1']))).toBeInstanceOf(LockConfigurationError);
    expect(runs).toEqual([]);
    expect(await sell.call(app.get(Seats), '1')).toBe('sell 1');
  });

  it('never runs the body with a provider that is not a LockService', async () => {
    const module = await Test.createTestingModule({
      providers: [Seats, { provide: lockServiceToken(), useValue: { using: () => 'unlocked' } }],
    }).compile();
    const [sell] = await refusals(module.get(Seats));
    expect((sell as Error).message).toContain(
      'Seats.sell is guarded by a lock, but the provider Symbol(nestjs-interlock.locks) is not a LockService.',
    );
    await module.close();
  });

  it('never runs the body that its own constructor calls', async () => {
    let early: Promise<unknown> | undefined;
    @Injectable()
    class Eager extends Seats {
      constructor() {
        super();
        early = failureOf(this.sell('1'));
      }
    }
    runs.length = 0;
    const { app } = await guardedApp({ providers: [Eager] });
    expect(await early).toEqual(
      expect.objectContaining({ message: expect.stringContaining('its constructor calls the method') }),
    );
    expect(runs).toEqual([]);
    expect(await app.get(Eager).sell('2')).toBe('sell 2');
  });

  it('waits for the backend when it is called before init: by a constructor, or an onModuleInit', async () => {
    const order: string[] = [];
    const results: Promise<unknown>[] = [];

    @Injectable()
    class Early implements OnModuleInit {
      constructor(private readonly seats: Seats) {
        results.push(this.sell('constructor'));
      }

      onModuleInit(): void {
        results.push(this.sell('onModuleInit'));
      }

      private async sell(id: string): Promise<string> {
        const result = await this.seats.sell(id);
        order.push(result);
        return result;
      }
    }
    let opened = (): void => undefined;
    const door = new Promise<void>((resolve) => {
      opened = resolve;
    });
    const backend = memory();
    const start = backend.start.bind(backend);
    const slow = faulty(
      Object.assign(backend, {
        start: async (context: Parameters<typeof start>[0]) => {
          order.push('starting');
          await door;
          await start(context);
          order.push('started');
        },
      }),
    );
    const clock = new ManualClock(1_000);
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot({ backend: slow, clock })],
      providers: [Early, Seats],
    }).compile();
    runs.length = 0;
    const app = module.createNestApplication({ logger: false });
    const init = app.init();
    await turns();
    expect([runs, order]).toEqual([[], ['starting']]);
    opened();
    await init;
    expect(await Promise.all(results)).toEqual(['sell constructor', 'sell onModuleInit']);
    expect(order).toEqual(['starting', 'started', 'sell constructor', 'sell onModuleInit']);
    const calls = slow.calls.map(({ method }) => method);
    expect(calls[0]).toBe('start');
    expect(calls.slice(1).sort()).toEqual(['claim', 'claim', 'release', 'release']);
    await app.close();
    expect(clock.pendingTimers).toBe(0);
  });

  it('never runs the body when the backend fails to start, which also fails startup', async () => {
    const results: Promise<unknown>[] = [];
    @Injectable()
    class Early {
      constructor(seats: Seats) {
        results.push(failureOf(seats.sell('1')));
      }
    }
    const clock = new ManualClock(1_000);
    const backend = faulty(memory(), { method: 'start', call: 1, fault: 'before', onward: true });
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot({ backend, clock })],
      providers: [Early, Seats],
    }).compile();
    runs.length = 0;
    const app = module.createNestApplication({ logger: false });
    const failure = await failureOf(app.init());
    expect(failure).toBeInstanceOf(LockUnavailableError);
    expect((failure as Error).message).toMatch(/^The lock backend "memory" did not start: Planned/);
    expect(await Promise.all(results)).toEqual([expect.any(LockUnavailableError)]);
    expect(await failureOf(module.get(Seats).sell('2'))).toBeInstanceOf(LockUnavailableError);
    expect(await failureOf(firstValueFrom(module.get(Seats).list()))).toBeInstanceOf(LockUnavailableError);
    expect(runs).toEqual([]);
    expect(clock.pendingTimers).toBe(0);
  });

  it('never runs the body after any kind of claim failure', async () => {
    const { app, backend, clock, events } = await guardedApp({ providers: [Seats] });
    const seats = app.get(Seats);
    runs.length = 0;
    for (const fault of ['before', 'after', 'hang', 'hang-after', 'rubbish', 'throw'] as const) {
      backend.plan = ({ method }) => (method === 'claim' ? fault : undefined);
      const failure = failureOf(seats.sell(fault));
      const skipped = failureOf(firstValueFrom(seats.list()));
      await clock.advance(5_000);
      expect([fault, await failure]).toEqual([fault, expect.any(LockUnavailableError)]);
      // onBusy does not apply to an unreachable server
      expect([fault, await skipped]).toEqual([fault, expect.any(LockUnavailableError)]);
    }
    expect(runs).toEqual([]);
    backend.plan = [];
    await clock.advance(60_000);
    expect(events.map(({ type }) => type)).toContain('unavailable');
    expect(await seats.sell('1')).toBe('sell 1');
  });

  it('never runs the body after the application has closed', async () => {
    const { app } = await guardedApp({ providers: [Seats] });
    const seats = app.get(Seats);
    await app.close();
    runs.length = 0;
    expect(await failureOf(seats.sell('1'))).toBeInstanceOf(LockUnavailableError);
    expect(await failureOf(firstValueFrom(seats.list()))).toBeInstanceOf(LockUnavailableError);
    expect(runs).toEqual([]);
  });
});
