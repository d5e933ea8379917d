import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { LeaderOnly, Locked, LockInterceptor } from 'nestjs-interlock';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { lastValueFrom, NEVER, of, type Observable } from 'rxjs';
import { failureOf, guardedApp } from '../support/apps/guarded-app.js';

afterEach(() => void jest.restoreAllMocks());

describe('an error names the remedy for', () => {
  it('a timeout inside another lock, which can be a deadlock', async () => {
    const { locks, other } = await guardedApp({});
    const lease = await other.acquire('b');

    const error = await failureOf(locks.using('a', () => locks.acquire('b', { wait: 0 })));

    expect(error).toMatchObject({
      name: 'LockTimeoutError',
      message: expect.stringMatching(/holds "a" while it waits.*passing an array/),
    });
    await lease.release();
  });

  it("holdUntil: 'request' outside a request, and the method does not run", async () => {
    @Injectable()
    class Orders {
      placed = 0;

      @Locked('order', { holdUntil: 'request' })
      async place(): Promise<void> {
        this.placed++;
      }
    }
    const { app, locks } = await guardedApp({ providers: [Orders] });
    const orders = app.get(Orders);

    await expect(orders.place()).rejects.toThrow('locks.scope(');
    expect(orders.placed).toBe(0);

    await locks.scope(() => orders.place());
    expect(orders.placed).toBe(1);
  });

  it('wrap without a function', async () => {
    const { locks } = await guardedApp({});

    expect(() => locks.wrap(undefined as never, 'k')).toThrow('no function to wrap');
  });
});

it('a handler that an interceptor starts after the response does not run without its lock', async () => {
  let postponed: Observable<unknown> = NEVER;
  const respondFirst: NestInterceptor = {
    intercept: (_context, next) => {
      postponed = next.handle();
      return of('accepted');
    },
  };

  @Injectable()
  class Imports {
    runs = 0;

    @UseInterceptors(LockInterceptor.on('import'), respondFirst)
    async start(): Promise<void> {
      this.runs++;
    }
  }
  const { app, locks } = await guardedApp({ providers: [Imports] });
  const imports = app.get(Imports);
  const request = app.get(ExternalContextCreator).create(imports, Reflect.get(imports, 'start'), 'start');

  expect(await request()).toBe('accepted');
  expect(await locks.inspect('import')).toBeNull();

  await expect(lastValueFrom(postponed)).rejects.toThrow('released "import" before its handler started');
  expect(imports.runs).toBe(0);
});

it('a stream returned by @LeaderOnly stays readable, with one warning that it is not guarded', async () => {
  @Injectable()
  class Reports {
    @LeaderOnly()
    async export(): Promise<Readable> {
      return Readable.from(['rows']);
    }
  }
  const warn = jest.spyOn(Logger.prototype, 'warn');
  const module = await Test.createTestingModule({
    imports: [LockTestingModule.passThrough()],
    providers: [Reports],
  }).compile();
  await module.init();
  const reports = module.get(Reports);

  try {
    expect([await text(await reports.export()), await text(await reports.export())]).toEqual([
      'rows',
      'rows',
    ]);
    expect(warn.mock.calls).toEqual([
      [expect.stringMatching(/^Reports\.export returned a stream.*@LeaderOnly\. Await pipeline/)],
    ]);
  } finally {
    await module.close();
  }
});
