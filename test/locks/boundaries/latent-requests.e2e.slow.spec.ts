/** Requests of classes that reach a lock service in a way that dependency injection does not show. */
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { concatMap, defer, of, timeout } from 'rxjs';
import { LockConfigurationError, LockModule, LockService } from 'nestjs-interlock';
import { findRequestScope } from '../../../lib/core/boundaries/request-scope.js';
import { turns } from '../../support/apps/guarded-app.js';
import { serve } from '../../support/apps/http-app.js';
import { Gate } from '../../support/gate.js';

const HOLD = { holdUntil: 'request' } as const;

async function start(
  handler: (locks: LockService) => unknown,
  interceptor?: (locks: () => LockService) => NestInterceptor,
) {
  @Controller()
  @UseInterceptors(...(interceptor ? [interceptor(() => locks)] : []))
  class Api {
    @Get() get(): unknown {
      return handler(locks);
    }
  }
  const { app, get } = await serve({ imports: [LockModule.forRoot()], controllers: [Api] });
  const locks: LockService = app.get(LockService);
  return { locks, get };
}

/** Acquires the key twice, and returns how many locks are held some time after both calls. */
async function heldAfterCalls(locks: LockService): Promise<number> {
  await locks.using('k', HOLD, () => undefined);
  await locks.using('k', { wait: 0 }, () => undefined);
  await turns();
  return locks.gauges.held;
}

describe("holdUntil: 'request' with a lock service from app.get()", () => {
  test.each<[string, Parameters<typeof start>]>([
    ['a handler', [heldAfterCalls]],
    ['the Observable of a handler', [(locks) => defer(() => heldAfterCalls(locks))]],
    [
      'a handler that goes on with an Observable',
      [(locks) => heldAfterCalls(locks).then(() => defer(() => of(locks.gauges.held)))],
    ],
    [
      'an interceptor that commits after the handler',
      [
        heldAfterCalls,
        (locks) => ({
          intercept: (_, next) =>
            next.handle().pipe(concatMap(() => turns().then(() => locks().gauges.held))),
        }),
      ],
    ],
  ])('covers %s, from the first request on', async (_, setup) => {
    const { locks, get } = await start(...setup);
    for (const _round of [1, 2]) {
      expect(await get('/')).toMatchObject({ status: 200, body: 1 });
      await turns();
      expect(locks.gauges.held).toBe(0);
    }
  });

  test('covers a handler that goes on after a timeout', async () => {
    const gate = new Gate();
    const { locks, get } = await start(
      (service) => service.using('k', HOLD, () => undefined).then(() => gate.opened),
      () => ({ intercept: (_, next) => next.handle().pipe(timeout(20)) }),
    );
    expect([(await get('/')).status, locks.gauges.held]).toEqual([500, 1]);
    gate.open();
    await turns();
    expect(locks.gauges.held).toBe(0);
  });

  test('releases the lock of a handler that throws', async () => {
    const { locks, get } = await start((service) =>
      heldAfterCalls(service).then(() => Promise.reject(new Error('no'))),
    );
    expect([(await get('/')).status, locks.gauges.held]).toEqual([500, 0]);
  });

  test('is refused after the request has ended', async () => {
    const gate = new Gate();
    let late: Promise<unknown> | undefined;
    const { get } = await start((locks) => void (late = gate.opened.then(() => heldAfterCalls(locks))));
    await get('/');
    gate.open();
    await expect(late).rejects.toThrow(LockConfigurationError);
  });

  test('gives the class a full scope only once it has used the option', async () => {
    let usesOption = false;
    const { get } = await start(async (locks) => {
      const hasScope = findRequestScope() !== undefined;
      await locks.using('k', usesOption ? HOLD : {}, () => undefined);
      return hasScope;
    });
    const scopes = [(await get('/')).body, (await get('/')).body];
    usesOption = true;
    expect([...scopes, (await get('/')).body, (await get('/')).body]).toEqual([false, false, false, true]);
  });
});
