import { describe, expect, it } from '@jest/globals';
import { Injectable, mixin } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  KeyParam,
  Locked,
  LockConfigurationError,
  LockInventory,
  LockKeyError,
  LockModule,
  type KeySource,
  type LockedOptions,
} from 'nestjs-interlock';
import {
  failureOf,
  guardedApp,
  ConcurrencyProbe,
  turns,
  type GuardedApp,
} from '../support/apps/guarded-app.js';
import { closeLater } from '../support/apps/http-app.js';

const probe = new ConcurrencyProbe();

interface Order {
  readonly id?: unknown;
  readonly lines?: readonly { readonly sku: string }[];
}

@Injectable()
class Orders {
  @Locked('order:<id>')
  byName(id: unknown): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked('order:<order>')
  byMark(@KeyParam('order') renamed: unknown): Promise<unknown> {
    return probe.visit(renamed);
  }

  @Locked('order:<0>:<1>')
  byPosition(one: unknown, two: unknown): Promise<unknown> {
    return probe.visit([one, two]);
  }

  @Locked('order:<order.id>:<order.lines.0.sku>')
  byPath(order: Order): Promise<unknown> {
    return probe.visit(order);
  }

  @Locked('order:<0.id>')
  byPathOfPosition(order: Order): Promise<unknown> {
    return probe.visit(order);
  }

  @Locked('order:<0.id>')
  destructured({ id }: Order): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked('order:<id>')
  defaulted(id = 'usual'): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked('order:<id>')
  computed(id = String(probe.peak)): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked('order:<ids.1>')
  rest(_first: number, ...ids: string[]): Promise<unknown> {
    return probe.visit(ids);
  }

  @Locked('order:<marked.0>')
  markedRest(_first: number, @KeyParam('marked') ...ids: string[]): Promise<unknown> {
    return probe.visit(ids);
  }

  @Locked((id: string, order: Order) => [`order:${id}`, `lines:${order.lines?.length}`])
  byFunction(id: string, order: Order): Promise<unknown> {
    return probe.visit([id, order]);
  }

  @Locked((() => 7) as unknown as () => string)
  wrongFunction(): Promise<unknown> {
    return probe.visit('wrong');
  }

  @Locked((id: string) => {
    throw new RangeError(id);
  })
  throwingFunction(id: string): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked(((id: string) => Promise.resolve(id)) as unknown as (id: string) => string)
  promisingFunction(id: string): Promise<unknown> {
    return probe.visit(id);
  }

  @Locked(['order:<id>', 'order:<id>', 'orders'])
  several(id: unknown): Promise<unknown> {
    return probe.visit(id);
  }
}

const acquired = ({ events }: GuardedApp): string[] =>
  events.flatMap((event) => (event.type === 'acquired' ? [event.key] : []));

async function orders(): Promise<GuardedApp & { orders: Orders }> {
  probe.visits.length = 0;
  const started = await guardedApp({ providers: [Orders] });
  return { ...started, orders: started.app.get(Orders) };
}

describe('the key of a locked method', () => {
  it('is built from names, @KeyParam, positions, paths, lists and functions', async () => {
    const started = await orders();
    const { orders: service } = started;
    await service.byName('n');
    await service.byMark(7n);
    await service.byPosition(true, 0);
    await service.byPath({ id: 1, lines: [{ sku: 's' }] });
    await service.byPathOfPosition({ id: 'p' });
    await service.destructured({ id: 'd' });
    await service.defaulted('given');
    await service.byFunction('f', { lines: [] });
    await service.several('x');
    expect(acquired(started)).toEqual([
      'order:n',
      'order:7',
      'order:true:0',
      'order:1:s',
      'order:p',
      'order:d',
      'order:given',
      'lines:0',
      'order:f',
      'order:x',
      'orders',
    ]);
  });

  it('can index into a rest parameter', async () => {
    const started = await orders();
    await started.orders.rest(0, 'a', 'b');
    await started.orders.markedRest(0, 'c');
    expect(acquired(started)).toEqual(['order:b', 'order:c']);
  });

  it.each([
    ['undefined', undefined],
    ['null', null],
    ['NaN', NaN],
    ['an object', { id: 1 }],
    ['a list', ['a']],
    ['an empty text', ''],
  ])('is rejected for %s before anything runs or is sent', async (_what, value) => {
    const { orders: service, backend } = await orders();
    const calls = [
      service.byName(value),
      service.byMark(value),
      service.byPosition('a', value),
      service.byPath({ id: value, lines: [{ sku: 's' }] }),
      service.byPathOfPosition({ id: value }),
      service.destructured({ id: value }),
      service.several(value),
    ];
    const failures = await Promise.all(calls.map((call) => failureOf(call)));
    expect(failures).toEqual(calls.map(() => expect.any(LockKeyError)));
    expect(probe.visits).toEqual([]);
    expect(backend.calls.map(({ method }) => method)).toEqual(['start']);
  });

  it('uses the default value of an omitted argument', async () => {
    const started = await orders();
    expect(await started.orders.defaulted()).toBe('usual');
    expect(acquired(started)).toEqual(['order:usual']);
  });

  it('is rejected if that default is not a literal', async () => {
    const { orders: service } = await orders();
    const message =
      'Orders.computed has no key: <id> was omitted, and its default value is not a string, number or boolean literal. Pass the argument, or use a key function. Nothing has run.';
    expect(await failureOf(service.computed())).toEqual(new LockKeyError(message));
    expect(probe.visits).toEqual([]);
  });

  it('is rejected if a key function returns none, and its errors propagate', async () => {
    const { orders: service } = await orders();
    const message =
      'The key function of Orders.wrongFunction returned 7; it must return a string or an array of strings. Nothing has run.';
    expect(await failureOf(service.wrongFunction())).toEqual(new LockKeyError(message));
    expect(await failureOf(service.promisingFunction('a'))).toBeInstanceOf(LockKeyError);
    expect(await failureOf(service.throwingFunction('mine'))).toEqual(new RangeError('mine'));
    expect(probe.visits).toEqual([]);
  });

  it.each([
    [[], 'an empty list'],
    ['', 'an empty string'],
    [['a', ''], 'a list with "" at index 1'],
  ])('is rejected with the name of its method if a key function returns %j', async (keys, what) => {
    class Payments {
      @Locked(() => keys)
      async settle(): Promise<void> {}
    }
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      providers: [Payments],
    }).compile();
    await expect(closeLater(module).get(Payments).settle()).rejects.toMatchObject({
      name: 'LockKeyError',
      message: expect.stringContaining(`Payments.settle returned ${what}`),
    });
  });

  it("differs for ('a:b','c') and ('a','b:c')", async () => {
    const { orders: service, locks } = await orders();
    probe.peak = 0;
    await Promise.all([service.byPosition('a:b', 'c'), service.byPosition('a', 'b:c')]);
    expect([probe.peak, probe.visits.length]).toEqual([2, 2]);
    expect(locks.gauges.held).toBe(0);
  });

  it('equals the manually built key, also for a path', async () => {
    const { orders: service, locks, other } = await orders();
    const id = 's3://bucket/../2026-06-01T12:00:00Z/50%.csv';
    const lease = await other.acquire(`order:${id}`);
    const result = service.byName(id);
    await turns();
    expect([probe.visits, (await locks.inspect(`order:${id}`))?.waiting]).toEqual([[], 1]);
    await lease.release();
    expect(await result).toBe(id);
  });

  it('is equal only for equal values, including adversarial ones', async () => {
    const { orders: service } = await orders();
    const values = [
      '__proto__',
      'constructor',
      '🪑',
      'é',
      'e\u0301',
      'É',
      'a ',
      'a',
      '\0',
      '{a}',
      '<id>',
      '"',
      '../a',
      '%61',
      '*',
      'x'.repeat(1_000_000),
      `${'x'.repeat(999_999)}y`,
    ];
    probe.peak = 0;
    await Promise.all(values.map((value) => service.byName(value)));
    expect(probe.peak).toBe(values.length);
    probe.peak = 0;
    for (const value of values) await Promise.all([service.byName(value), service.byMark(value)]);
    expect(probe.peak).toBe(1);
  });
});

/** Mimics third-party decorators that replace the method with a wrapper. */
const wrapWith =
  (wrap: (method: (...args: unknown[]) => unknown) => unknown): MethodDecorator =>
  (_target, _property, descriptor) => {
    Object.assign(descriptor, { value: wrap(descriptor.value as () => unknown) });
  };

const Traced = (): MethodDecorator =>
  wrapWith(
    (method) =>
      function (this: object, ...args: unknown[]) {
        return Reflect.apply(method, this, args);
      },
  );

const Transactional = (): MethodDecorator =>
  wrapWith(
    (method) =>
      function (this: object) {
        return method.apply(this, arguments as unknown as unknown[]);
      },
  );

const Caught = (): MethodDecorator =>
  wrapWith(
    (method) =>
      function (this: object, event: unknown) {
        return Reflect.apply(method, this, [event]);
      },
  );

describe('a key above a wrapping decorator', () => {
  @Injectable()
  class Wrapped {
    @Locked('traced:<order.id>:<args>')
    @Traced()
    traced(order: Order, args: string): Promise<unknown> {
      return probe.visit([order, args]);
    }

    @Locked('transactional:<id>:<1>')
    @Transactional()
    transactional(id: string, line: string): Promise<unknown> {
      return probe.visit([id, line]);
    }

    @Locked('caught:<order.id>:<event.id>')
    @Caught()
    caught(order: Order): Promise<unknown> {
      return probe.visit(order);
    }

    @Locked('marked:<id>')
    @Traced()
    marked(@KeyParam('id') renamed: string): Promise<unknown> {
      return probe.visit(renamed);
    }

    @Locked('rest:<ids.1>:<args.0>')
    @Traced()
    rest(...ids: string[]): Promise<unknown> {
      return probe.visit(ids);
    }
  }

  it('uses the names and positions of the declared method or the wrapper', async () => {
    const started = await guardedApp({ providers: [Wrapped] });
    const service = started.app.get(Wrapped);
    await service.traced({ id: 1 }, 'a');
    await service.transactional('2', 'b');
    await service.caught({ id: 3 });
    await service.marked('4');
    await service.rest('x', 'y');
    expect(acquired(started)).toEqual([
      'traced:1:a',
      'transactional:2:b',
      'caught:3:3',
      'marked:4',
      'rest:y:x',
    ]);
  });

  it('accepts any position if the parameters are unknown', () => {
    class Seats {
      sell(_seatId: string): void {}
    }
    const descriptor = { value: Seats.prototype.sell, configurable: true };
    const define = (key: string, decorator: MethodDecorator): void => {
      decorator(Seats.prototype, 'sell', descriptor);
      Object.defineProperty(Seats.prototype, 'sell', descriptor);
      Locked(key)(Seats.prototype, 'sell', { ...descriptor });
    };
    expect(() => define('seat:<0>', Transactional())).not.toThrow();
    expect(() => define('seat:<_seatId>', Traced())).toThrow('names no parameter (there are: args)');
  });

  it('rejects a position beyond the parameters', () => {
    expect(() => {
      class Seats {
        @Locked('seat:<1>')
        @Transactional()
        sell(_seatId: string): void {}
      }
      return Seats;
    }).toThrow('<1> in the key of the lock on Seats.sell is beyond its parameters (there are 1)');
  });
});

describe('the key of a method that several classes inherit', () => {
  abstract class Rows {
    protected abstract readonly table: string;

    @Locked('row:<class>:<id>')
    ofClass(id: number): Promise<unknown> {
      return probe.visit(id);
    }

    @Locked('row:<this.table>:<id>')
    ofProperty(id: number): Promise<unknown> {
      return probe.visit(id);
    }

    @Locked(function (this: Rows, id: number) {
      return `row:${this.table}:${id}`;
    })
    ofFunction(id: number): Promise<unknown> {
      return probe.visit(id);
    }

    @Locked('row:<class>')
    marked(@KeyParam('class') id: number): Promise<unknown> {
      return probe.visit(id);
    }
  }

  @Injectable()
  class Users extends Rows {
    protected readonly table = 'users';
  }

  @Injectable()
  class Orders extends Rows {
    protected readonly table = 'orders';
  }

  it('differs per class through the class name or an instance property', async () => {
    const started = await guardedApp({ providers: [Users, Orders] });
    for (const rows of [started.app.get(Users), started.app.get(Orders)]) {
      await rows.ofClass(1);
      await rows.ofProperty(2);
      await rows.ofFunction(3);
      await rows.marked(4);
    }
    const keys = (name: string, table: string) => [
      `row:${name}:1`,
      `row:${table}:2`,
      `row:${table}:3`,
      'row:4',
    ];
    expect(acquired(started)).toEqual([...keys('Users', 'users'), ...keys('Orders', 'orders')]);
    const subjects = started.app.get(LockInventory).methods.map(({ subject }) => subject);
    expect(subjects).toEqual(expect.arrayContaining(['row:Users:<id>', 'row:Orders:<id>', 'row:<class>']));
  });

  it('uses the superclass name for a mixin', async () => {
    const Mixed = mixin(class extends Users {});
    const started = await guardedApp({ providers: [Mixed] });
    await started.app.get(Mixed).ofClass(1);
    expect(acquired(started)).toEqual(['row:Users:1']);
  });

  it('causes a startup warning if a bundler generated the class name', async () => {
    @Injectable()
    class Users2 extends Users {}
    const { app } = await guardedApp({ providers: [Users2] });
    expect(app.get(LockInventory).methods.flatMap(({ warnings }) => warnings)).toEqual([
      expect.stringContaining(
        '"row:Users2:<id>" of Users2.ofClass contains a class name that appears to be generated by a bundler',
      ),
    ]);
  });

  it('cannot refer to the instance itself', () => {
    expect(definition('seat:<this>')).toContain(
      '<this> in the key of the lock on Seats.sell names no parameter',
    );
  });
});

/** Defines a class with this lock on `sell(seatId, { buyer }, ...more)`. */
function definition(key: unknown, options?: unknown): string {
  try {
    class Seats {
      @Locked(key as KeySource, options as LockedOptions)
      sell(_seatId: string, { buyer }: { buyer: string }, ..._more: string[]): string {
        return buyer;
      }
    }
    return `no error, but ${Seats.name}`;
  } catch (error) {
    expect(error).toBeInstanceOf(LockConfigurationError);
    return (error as Error).message;
  }
}

describe('class definition fails', () => {
  it('when a template names no parameter', () => {
    const message = (text: string, name: string): string =>
      `${text} in the key of the lock on Seats.sell names no parameter (there are: _seatId, _more, buyer). Correct the name; if a minifier renames parameters, mark the parameter with @KeyParam('${name}') or write its position, like <0>.`;
    expect(definition('seat:<seat>')).toBe(message('<seat>', 'seat'));
    expect(definition(['seats', 'seat:<Seatid.x>'])).toBe(message('<Seatid.x>', 'Seatid'));
    expect(definition('seat:<_seatId>')).toBe('no error, but Seats');
  });

  it('when a placeholder is a whole rest parameter', () => {
    expect(definition('seat:<_more>')).toBe(
      '<_more> in the key of the lock on Seats.sell is the rest parameter ..._more; select one element, such as <_more.0>. If a decorator below @Locked wraps the method, so that its parameters cannot be seen, write the position: <2>.',
    );
    expect(definition('seat:<_more.0>')).toBe('no error, but Seats');
  });

  it('when a template of a method without parameters names one', () => {
    expect(() => {
      class Seats {
        @Locked('seat:<id>')
        sell(): void {}
      }
      return Seats;
    }).toThrow(
      new LockConfigurationError(
        "<id> in the key of the lock on Seats.sell names no parameter (there are: none). Correct the name; if a minifier renames parameters, mark the parameter with @KeyParam('id') or write its position, like <0>.",
      ),
    );
  });

  it.each([
    ['', undefined, "Seats.sell has an empty key; name the resource to lock, such as 'order:<id>'."],
    [
      [],
      undefined,
      "The key of the lock on Seats.sell is an array; expected a string such as 'order:<id>', a list of them, or a function of the arguments.",
    ],
    [
      undefined,
      undefined,
      "The key of the lock on Seats.sell is undefined; expected a string such as 'order:<id>', a list of them, or a function of the arguments.",
    ],
    [
      ['a', 7],
      undefined,
      "The key of the lock on Seats.sell is an array; expected a string such as 'order:<id>', a list of them, or a function of the arguments.",
    ],
    ['a', null, "The options of the lock on Seats.sell are null; expected an object such as { wait: '2s' }."],
    ['a', 7, "The options of the lock on Seats.sell are 7; expected an object such as { wait: '2s' }."],
    [
      'a',
      { wiat: 1 },
      'The lock on Seats.sell is misconfigured: There is no option "wiat"; expected one of: ttl, wait, signal, mode, permits, take, renew, minHold, reentrant, localHandoff, pattern, onLost, holdUntil, onBusy, atMost, locks, onUnavailable.',
    ],
    [
      'a',
      { onBusy: 'wait' },
      `onBusy of the lock on Seats.sell is "wait"; expected 'throw', 'skip' or a function.`,
    ],
    [
      'a',
      { onLost: 'skip' },
      `The lock on Seats.sell is misconfigured: onLost is "skip"; expected 'report' or 'throw'.`,
    ],
    [
      'a',
      { locks: 'a b' },
      'The name of a lock service is "a b"; expected 1 to 64 letters, digits or any of _ . -, or no name for the default service.',
    ],
  ])('for the key %j with the options %j', (key, options, message) => {
    expect(definition(key, options)).toBe(message);
  });

  it.each([
    { wait: -1 },
    { wait: '2 parsecs' },
    { ttl: 0 },
    { ttl: NaN },
    { minHold: '2h', ttl: '1s' },
    { take: 2 },
  ])('for the options %j', (options) => {
    expect(definition('a', options)).toMatch(/^The lock on Seats\.sell is misconfigured: \w+ /);
  });

  it('when @Locked is not on an instance method', () => {
    const decorate = (decorator: unknown, target: object, property: string, value: unknown): (() => void) => {
      const apply = decorator as (target: object, property: string, descriptor?: object) => void;
      return () => apply(target, property, value === undefined ? undefined : { value });
    };
    class Seats {
      static sell(): void {}
    }
    expect(decorate(Locked('a'), Seats, 'sell', Seats.sell)).toThrow(
      new LockConfigurationError(
        '@Locked is on Seats.static sell, but Nest injects services only into instances; make it an instance method, or use LockService.using.',
      ),
    );
    expect(decorate(Locked('a'), Seats.prototype, 'rows', undefined)).toThrow(
      new LockConfigurationError(
        "@Locked is on Seats.rows, which is not a method; put it on a method, with parentheses: @Locked('key').",
      ),
    );
  });

  it('when @KeyParam is misused', () => {
    const mark = (name: unknown, property: string | undefined, index = 0): void =>
      KeyParam(name as string)(Marked.prototype, property, index);
    class Marked {}
    for (const name of ['', '0', 'a b', 'a.b', '<a>', undefined, 7]) {
      expect(() => mark(name, 'sell')).toThrow(
        /^@KeyParam on Marked\.sell has the name .*; expected a placeholder name/,
      );
    }
    expect(() => mark('a', undefined)).toThrow(/^@KeyParam\('a'\) is on a constructor of Marked/);
    mark('a', 'sell');
    expect(() => mark('a', 'sell', 1)).toThrow(
      new LockConfigurationError(
        "Two parameters of Marked.sell are marked @KeyParam('a'); give each its own name.",
      ),
    );
    expect(() => mark('a', 'refund')).not.toThrow();
  });
});
