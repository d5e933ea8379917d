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
  const imports = [EventEmitterModule.forRoot(), LockModule.forRoot({ strict: true })];
  return closeLater(await Test.createTestingModule({ imports, providers }).compile()).init();
}

describe.each([
  ['@Locked', () => Locked('k')],
  ['@OncePerKey', () => OncePerKey('k', { within: '1h' })],
  ['@LeaderOnly', () => LeaderOnly()],
])('an @OnEvent listener with %s', (_name, Guard) => {
  test('that declares an Observable does not run, and startup warns', async () => {
    let runs = 0;
    class Stock {
      @OnEvent('sold')
      @Guard()
      onSold(): Observable<number> {
        return of(++runs);
      }
    }
    await (await start(Stock)).get(EventEmitter2).emitAsync('sold');
    expect([runs, log.warn]).toEqual([
      0,
      [expect.stringMatching(/Stock.onSold .* @OnEvent never subscribes .* lastValueFrom/)],
    ]);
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

test('startup warns of hooks and CQRS event handlers, but not of methods whose caller can subscribe', async () => {
  @SetMetadata('__eventsHandler__', [])
  @SetMetadata('__commandHandler__', {})
  class Orders {
    @Locked('a') onModuleInit(): Observable<never> {
      return EMPTY;
    }
    @Locked('b') handle(): Observable<never> {
      return EMPTY;
    }
    @Locked('c') execute(): Observable<never> {
      return EMPTY;
    }
    @Locked('d') list(): Observable<never> {
      return EMPTY;
    }
  }
  await start(Orders);
  expect(log.warn).toEqual([
    expect.stringMatching(/Orders.onModuleInit .* Nest never subscribes/),
    expect.stringMatching(/Orders.handle .* @EventsHandler never subscribes/),
  ]);
});
