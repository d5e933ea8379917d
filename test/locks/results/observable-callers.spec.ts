/** The ways in which a service's own code consumes a guarded Observable. */
import { describe, expect, test } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { concat, defer, firstValueFrom, lastValueFrom, map, NEVER, Observable } from 'rxjs';
import { Locked, LockModule, LockService, memory, OncePerKey } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { recordLog } from '../../support/apps/log-recorder.js';
import { changed } from '../../support/apps/rig.js';
import { nextTurn } from '../../../lib/common/async/native-scheduling.js';

const log = recordLog();
const hour = { within: '1h' } as const;
const respond = <T>(value: T): Observable<T> => defer(async () => value);

/** A claim overtakes a release, as it can on another connection of a pool. */
async function start<T>(type: Type<T>): Promise<{ service: T; locks: LockService }> {
  const inner = memory();
  const backend = changed(inner, { release: (...args) => nextTurn().then(() => inner.release(...args)) });
  const imports = [LockModule.forRoot({ backend })];
  const app = closeLater(await Test.createTestingModule({ imports, providers: [type] }).compile());
  await app.init();
  return { service: app.get(type), locks: app.get(LockService) };
}

describe('after firstValueFrom', () => {
  class Accounts {
    @Locked('account', { wait: 0 })
    declared(): Observable<string> {
      return respond('sent');
    }

    @Locked('account', { wait: 0 })
    endless(): Observable<string> {
      return concat(respond('sent'), NEVER);
    }

    @Locked('customer', { wait: 0 })
    @Locked('account', { wait: 0 })
    stacked(): Observable<string> {
      return respond('sent');
    }

    @OncePerKey('mail:<0>', { ...hour, wait: 0 })
    @Locked('account', { wait: 0 })
    once(_id: number): Observable<string> {
      return respond('sent');
    }
  }

  test.each(['declared', 'endless', 'stacked', 'once'] as const)(
    'a single attempt finds the key free: %s',
    async (method) => {
      const { service, locks } = await start(Accounts);
      for (const id of [1, 2, 3]) expect(await firstValueFrom(service[method](id))).toBe('sent');
      expect(await locks.tryAcquire('account').then((lease) => lease?.release())).toBe(true);
    },
  );

  test('the key of an Observable that still has its subscriber stays busy', async () => {
    const { service, locks } = await start(Accounts);
    const subscription = await new Promise<{ unsubscribe(): void }>((resolve) => {
      const running = service.endless().subscribe(() => resolve(running));
    });
    expect(await locks.tryAcquire('account')).toBeNull();
    subscription.unsubscribe();
  });
});

describe('once-per-key work', () => {
  class Payments {
    charges = 0;

    @Locked('account')
    charge(): Observable<number> {
      return defer(async () => ++this.charges);
    }

    @OncePerKey('pay', hour)
    piped(): Observable<unknown> {
      return this.charge().pipe(map((count) => `charge ${count}`));
    }

    @OncePerKey('pay', hour)
    direct(): Observable<unknown> {
      return this.charge();
    }
  }

  test('that firstValueFrom cuts short is repeated, with one warning', async () => {
    const { service } = await start(Payments);
    for (let delivery = 0; delivery < 3; delivery++) await firstValueFrom(service.piped());
    expect([service.charges, log.warn]).toEqual([
      3,
      [expect.stringMatching(/Payments.piped .* lastValueFrom/)],
    ]);
  });

  test.each([
    ['piped', lastValueFrom],
    ['direct', firstValueFrom],
  ] as const)('that reaches its end runs once, without a warning: %s', async (method, valueFrom) => {
    const { service } = await start(Payments);
    for (let delivery = 0; delivery < 3; delivery++) await valueFrom(service[method]());
    expect([service.charges, log.warn]).toEqual([1, []]);
  });
});
