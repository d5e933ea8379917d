/** Guarded methods whose caller never subscribes to the Observable that they return. */
import { describe, expect, test } from '@jest/globals';
import { SetMetadata, type Type } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import { EMPTY, lastValueFrom, Observable, of } from 'rxjs';
import { LeaderOnly, Locked, LockModule, OncePerKey } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';

const log = recordLog();

async function start(...providers: Type[]) {
  const imports = [EventEmitterModule.forRoot(), LockModule.forRoot()];
  return closeLater(await Test.createTestingModule({ imports, providers }).compile()).init();
}

describe.each([
  ['@Locked', () => Locked('k')],
  ['@OncePerKey', () => OncePerKey('k', { within: '1h' })],
  ['@LeaderOnly', () => LeaderOnly()],
])('an @OnEvent listener with %s', (_name, Guard) => {
  test('that declares an Observable fails the startup', async () => {
    class Stock {
      @OnEvent('sold')
      @Guard()
      onSold(): Observable<number> {
        return of(1);
      }
    }
    await expect(start(Stock)).rejects.toThrow(/Stock.onSold .* @OnEvent never subscribes .* lastValueFrom/);
  });

  test('that declares an Observable runs if another decorator subscribes', async () => {
    const Subscribed: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
      const method = descriptor.value as () => Observable<unknown>;
      descriptor.value = function (this: object) {
        return lastValueFrom(method.call(this));
      };
    };
    class Stock {
      @OnEvent('sold')
      @Subscribed
      @Guard()
      onSold(): Observable<string> {
        return of('saved');
      }
    }
    expect(await (await start(Stock)).get(EventEmitter2).emitAsync('sold')).toEqual(['saved']);
  });

  test('that returns lastValueFrom() runs, without a warning', async () => {
    class Stock {
      @OnEvent('sold')
      @Guard()
      onSold(): Promise<string> {
        return lastValueFrom(of('saved'));
      }
    }
    const app = await start(Stock);
    expect([await app.get(EventEmitter2).emitAsync('sold'), log.warn]).toEqual([['saved'], []]);
  });
});

test('a lifecycle hook that declares an Observable fails the startup', async () => {
  class Orders {
    @Locked('a') onApplicationBootstrap(): Observable<never> {
      return EMPTY;
    }
  }
  await expect(start(Orders)).rejects.toThrow(/Orders.onApplicationBootstrap .* Nest never subscribes/);
});

test('a CQRS event handler that declares an Observable fails the startup', async () => {
  @SetMetadata('__eventsHandler__', [])
  class Orders {
    @Locked('b') handle(): Observable<never> {
      return EMPTY;
    }
  }
  await expect(start(Orders)).rejects.toThrow(/Orders.handle .* @EventsHandler never subscribes/);
});

test('a method whose caller can subscribe may declare an Observable', async () => {
  @SetMetadata('__commandHandler__', {})
  class Orders {
    @Locked('c') execute(): Observable<never> {
      return EMPTY;
    }
    @Locked('d') list(): Observable<never> {
      return EMPTY;
    }
  }
  await start(Orders);
  expect(log.warn).toEqual([]);
});
