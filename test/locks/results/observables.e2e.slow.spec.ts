import { expect, test } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  BehaviorSubject,
  firstValueFrom,
  from,
  lastValueFrom,
  Observable,
  of,
  range,
  take,
  toArray,
} from 'rxjs';
import { LeaderOnly, LeaderService, Locked, LockModule, LockService } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { until } from '../../support/gate.js';

/** Decorates like esbuild, without return type metadata. */
function decorate(prototype: object, property: string, decorator: MethodDecorator): void {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, property) ?? {};
  decorator(prototype, property, descriptor);
  Object.defineProperty(prototype, property, descriptor);
}

class Untyped {
  calls = 0;

  numbers(): Observable<number> {
    this.calls++;
    return of(1, 2);
  }

  led(): Observable<number> {
    return of(3);
  }

  failing(): Observable<number> {
    throw new Error('planned');
  }

  save(): Promise<string> {
    return Promise.resolve('saved');
  }
}
decorate(Untyped.prototype, 'numbers', Locked('untyped'));
decorate(Untyped.prototype, 'led', LeaderOnly());
decorate(Untyped.prototype, 'failing', Locked('untyped'));
decorate(Untyped.prototype, 'save', Locked('untyped'));

@Injectable()
class Feed {
  readonly latest = new BehaviorSubject(1);

  @Locked('latest')
  watch(): Observable<number> {
    return this.latest;
  }

  @Locked('numbers')
  numbers(): Observable<number> {
    return range(0, Infinity);
  }

  @Locked('busy', { wait: 0, onBusy: async () => of('busy', 'still busy') })
  answers(): Observable<string> {
    return of('free');
  }
}

async function start<T extends object>(type: Type<T>) {
  const module = Test.createTestingModule({ imports: [LockModule.forRoot()], providers: [type] });
  const app = closeLater(await (await module.compile()).init());
  return { app, service: app.get(type), locks: app.get(LockService) };
}

test('unsubscribing on a synchronous first value releases the lock', async () => {
  const { service: feed, locks } = await start(Feed);
  expect(await firstValueFrom(feed.watch())).toBe(1);
  await until(() => locks.gauges.held === 0);
  expect(feed.latest.observed).toBe(false);
  expect(await locks.inspect('latest')).toBeNull();
});

test('unsubscribing stops an infinite synchronous source', async () => {
  const { service: feed, locks } = await start(Feed);
  expect(await firstValueFrom(feed.numbers().pipe(take(3), toArray()))).toEqual([0, 1, 2]);
  await until(() => locks.gauges.held === 0);
});

test('forwards an Observable returned by an async onBusy', async () => {
  const { service: feed, locks } = await start(Feed);
  await locks.acquire('busy');
  expect(await firstValueFrom(feed.answers().pipe(toArray()))).toEqual(['busy', 'still busy']);
});

test('a method compiled without metadata rejects, although its source declares an Observable', async () => {
  const { app, service: untyped, locks } = await start(Untyped);
  await until(() => app.get(LeaderService).isLeader());
  await expect(untyped.numbers()).rejects.toThrow('emits no decorator metadata');
  await expect(untyped.led()).rejects.toThrow('emits no decorator metadata');
  expect([untyped.calls, await locks.inspect('untyped')]).toEqual([1, null]);
});

test('the result of a method compiled without metadata works as a Promise', async () => {
  const { service: untyped } = await start(Untyped);
  expect(await untyped.save()).toBe('saved');
  expect(await lastValueFrom(from(untyped.save()))).toBe('saved');
  await expect((untyped.failing() as unknown as Promise<never>).finally(() => 0)).rejects.toThrow('planned');
});
