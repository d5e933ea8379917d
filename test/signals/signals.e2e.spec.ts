import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, Logger, Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { LockModule, memory, type LockBackend } from 'nestjs-interlock';
import {
  OnSignal,
  SignalModule,
  SignalService,
  signalServiceToken,
  type Signal,
} from 'nestjs-interlock/signals';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { MemoryServer } from '../../lib/backends/memory/index.js';
import { until } from '../support/until.js';

const apps: INestApplicationContext[] = [];

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

async function start(backend: LockBackend, ...providers: Type[]): Promise<INestApplicationContext> {
  @Module({ imports: [LockModule.forRoot({ backend }), SignalModule.forRoot()], providers })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  apps.push(app);
  return app;
}

@Injectable()
class Orders {
  readonly heard: unknown[][] = [];

  @OnSignal('order.<id>')
  changed(...given: unknown[]): void {
    this.heard.push(given);
  }

  @OnSignal('shop.<shop>.*.<item>')
  async sold({ data }: Signal<{ broken?: boolean }>, shop: string, item: string): Promise<void> {
    await Promise.resolve();
    if (data.broken) throw new Error('out of paper');
    this.heard.push([shop, item]);
  }
}

describe('signals in an application', () => {
  it('a handler receives each matching signal on every instance, with the named parameters', async () => {
    const server = new MemoryServer();
    const replicas = [
      await start(memory({ server }), Orders),
      await start(memory({ server }), Orders),
      await start(memory({ server })),
    ] as const;
    const signals = replicas[2].get(SignalService);
    await until(async () => (await signals.broadcast('order.1', 'first')) === 2, 'both instances');
    expect(await signals.broadcast('order.2', { paid: true })).toBe(2);
    expect(await signals.broadcast('shop.7.sells.tea', {})).toBe(2);
    for (const app of replicas.slice(0, 2)) {
      const { heard } = app.get(Orders);
      expect(heard.slice(-2)).toEqual([
        [{ name: 'order.2', data: { paid: true } }, '2'],
        ['7', 'tea'],
      ]);
    }
  });

  it('a unicast signal is received on one instance', async () => {
    const server = new MemoryServer();
    const replicas = [
      await start(memory({ server }), Orders),
      await start(memory({ server }), Orders),
    ] as const;
    const signals = replicas[0].get(SignalService);
    await until(() => signals.unicast('order.0'), 'an instance');
    for (let n = 1; n <= 20; n++) expect(await signals.unicast(`order.${n}`)).toBe(true);
    const ids = replicas.flatMap((app) => app.get(Orders).heard.map(([, id]) => Number(id)));
    expect(ids.sort((a, b) => a - b)).toEqual(Array.from({ length: 21 }, (_, n) => n));
  });

  it("a handler's error is logged and it stays subscribed", async () => {
    const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    const app = await start(memory(), Orders);
    const signals = app.get(SignalService);
    await until(
      async () => (await signals.broadcast('shop.1.sells.ink', { broken: true })) === 1,
      'the method',
    );
    await signals.broadcast('shop.1.sells.pens', {});
    expect(app.get(Orders).heard).toEqual([['1', 'pens']]);
    expect(warn.mock.calls.flat()).toContainEqual(
      expect.stringContaining('Orders.sold failed to handle the signal "shop.1.sells.ink": out of paper'),
    );
  });

  it('shutdown awaits running handlers and ends pending waits', async () => {
    let finish = (): void => undefined;
    const work = new Promise<void>((resolve) => {
      finish = resolve;
    });
    const steps: string[] = [];
    @Injectable()
    class Slow {
      @OnSignal('go')
      async go(): Promise<void> {
        steps.push('begins');
        await work;
        steps.push('ends');
      }
    }
    const app = await start(memory(), Slow);
    const signals = app.get(SignalService);
    await until(() => signals.unicast('go'), 'the method');
    const waiting = signals.wait('never').catch((error: Error) => steps.push(error.name));
    const closing = app.close().then(() => steps.push('closed'));
    await sleep(20);
    expect(steps).toEqual(['begins']);
    finish();
    await Promise.all([waiting, closing]);
    expect(steps).toEqual(['begins', 'ends', 'LockUnavailableError', 'closed']);
  });

  it('a named lock service has its own signal service', async () => {
    @Injectable()
    class Both {
      readonly heard: string[] = [];
      constructor(
        readonly usual: SignalService,
        @Inject(signalServiceToken('billing')) readonly billing: SignalService,
      ) {}
      @OnSignal('x')
      onUsual(): void {
        this.heard.push('usual');
      }
      @OnSignal('x', { locks: 'billing' })
      onBilling(): void {
        this.heard.push('billing');
      }
    }
    @Module({
      imports: [
        LockModule.forRoot({ backend: memory() }),
        LockModule.forRoot({ name: 'billing', backend: memory() }),
        SignalModule.forRoot(),
        SignalModule.forRoot({ locks: 'billing' }),
      ],
      providers: [Both],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    apps.push(app);
    const both = app.get(Both);
    await until(() => both.billing.unicast('x'), 'the method');
    expect(both.heard).toEqual(['billing']);
  });

  it('startup fails if the backend does not support signals', async () => {
    const backend: LockBackend = Object.assign(memory(), { link: undefined });
    await expect(start(backend)).rejects.toThrow(
      'Signals are not supported by the backend "memory": they need memory, redis, postgres or mysql.',
    );
  });

  it('startup succeeds with the testing module', async () => {
    for (const locks of [LockTestingModule.passThrough(), LockTestingModule.driven()]) {
      const module = await Test.createTestingModule({
        imports: [locks, SignalModule.forRoot()],
        providers: [Orders],
      }).compile();
      const app = await module.init();
      const signals = app.get(SignalService);
      await until(async () => (await signals.broadcast('order.1')) === 1, 'the method');
      expect(app.get(Orders).heard).toHaveLength(1);
      await app.close();
    }
  });
});

describe('@OnSignal', () => {
  const define = (name: string, method: (...given: never[]) => unknown) => (): void => {
    class Orders {}
    Object.defineProperty(Orders.prototype, 'paid', { value: method, configurable: true });
    const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'paid') as PropertyDescriptor;
    OnSignal(name)(Orders.prototype, 'paid', descriptor);
  };

  it('rejects invalid arguments', () => {
    const plain = (): void => undefined;
    expect(define('order.x<id>', plain)).toThrow(
      '"x<id>" in the signal of Orders.paid is not a valid placeholder',
    );
    expect(define('order..x', plain)).toThrow('it has an empty segment');
    expect(define('', plain)).toThrow('it has an empty segment');
    expect(define('order.<id>', (id: string) => id)).toThrow('Write (signal, id).');
    expect(define('<a>.<b>', (_signal: Signal, b: string, a: string) => a + b)).toThrow(
      'Write (signal, a, b).',
    );
    expect(define('order.<id>', (_signal: Signal, id: string) => id)).not.toThrow();
  });
});
