/** Decorators above one that returns `{}`, as the usual mock of `@Transactional()` does. */
import { expect, test } from '@jest/globals';
import {
  currentLease,
  JobHandler,
  LeaderOnly,
  Locked,
  OncePerKey,
  OncePerTick,
  OnDeposed,
  OnElected,
  OnJobFailed,
  Sharded,
} from 'nestjs-interlock';
import { Consumes } from 'nestjs-interlock/queues';
import { OnSignal } from 'nestjs-interlock/signals';
import { guardedApp } from '../support/apps/guarded-app.js';

const Mocked = (): MethodDecorator => () => ({});

test('a method runs under its lock, with the key from its parameters', async () => {
  class Orders {
    @Locked('order:<id>')
    @Mocked()
    async settle(id: string): Promise<unknown> {
      return [id, currentLease()?.key];
    }
  }
  const { app } = await guardedApp({ providers: [Orders] });
  expect(await app.get(Orders).settle('7')).toEqual(['7', 'order:7']);
});

const DECORATORS = Object.entries({
  Locked: Locked('k'),
  OncePerKey: OncePerKey('k', { within: '1h' }),
  OncePerTick: OncePerTick(),
  LeaderOnly: LeaderOnly(),
  Sharded: Sharded({ group: 'g', shards: 2 }) as MethodDecorator,
  OnElected: OnElected(),
  OnDeposed: OnDeposed(),
  OnJobFailed: OnJobFailed(),
  JobHandler: JobHandler('h'),
  Consumes: Consumes('q'),
  OnSignal: OnSignal('s.<id>'),
});

test.each(DECORATORS)('@%s accepts the method', (_, decorator) => {
  class Orders {
    @decorator @Mocked() async settle(): Promise<void> {}
  }
  expect(Orders.prototype.settle).toBeInstanceOf(Function);
});

test.each(DECORATORS)('@%s still rejects a getter, also one that a decorator has made', (_, decorator) => {
  class Orders {
    get total(): number {
      return 0;
    }
    settle(): void {}
  }
  expect(() => decorator(Orders.prototype, 'total', {})).toThrow(/put it on an? .*method/);
  expect(() => decorator(Orders.prototype, 'settle', { get: () => 0 })).toThrow(/put it on an? .*method/);
});
