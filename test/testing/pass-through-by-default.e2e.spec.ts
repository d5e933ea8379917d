import { beforeAll, describe, expect, test } from '@jest/globals';
import { Controller, Injectable, Post, UseInterceptors } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  LockTimeoutError,
  OncePerKey,
  OncePerKeyInterceptor,
  OncePerTick,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { LockDriver, passThroughByDefault, provideLocks } from 'nestjs-interlock/testing';
import { closeLater, serve } from '../support/apps/http-app.js';

@Injectable()
class Shop {
  @Locked('seat:<id>', { wait: 0 })
  async buy(id: string): Promise<unknown> {
    return currentLease()?.key ?? id;
  }

  @Locked('bill', { locks: 'billing' })
  async bill(): Promise<string> {
    return 'billed';
  }

  @OncePerKey('event:<id>', { within: '1h' })
  async receive(id: string): Promise<string> {
    return id;
  }

  @Cron('0 0 29 2 *')
  @Locked('export')
  async export(): Promise<string> {
    return 'exported';
  }

  @Cron('0 0 29 2 *')
  @OncePerTick()
  async invoice(): Promise<string> {
    return 'invoiced';
  }

  @Cron('0 0 29 2 *')
  @LeaderOnly()
  async report(): Promise<string> {
    return 'reported';
  }

  @Sharded({ group: 'sweep', shards: 3 })
  async sweep(shards: readonly Shard[] = []): Promise<number> {
    return shards.length;
  }
}

/** Has a function for every property, like the results of `createMock()`. */
const automaticMock = (): object =>
  new Proxy({}, { get: (_, key) => (key === 'then' ? undefined : () => undefined) });

async function fromModule(mocker?: () => object): Promise<Shop> {
  const builder = Test.createTestingModule({ providers: [Shop] });
  return (await (mocker ? builder.useMocker(mocker) : builder).compile()).get(Shop);
}

test('before the call, a guarded method fails and names the function', async () => {
  await expect(new Shop().buy('7')).rejects.toThrow('passThroughByDefault()');
  await expect((await fromModule(automaticMock)).report()).rejects.toThrow('passThroughByDefault()');
});

describe('after passThroughByDefault()', () => {
  beforeAll(passThroughByDefault);

  test.each<[string, () => Shop | Promise<Shop>]>([
    ['new', () => new Shop()],
    ['a testing module', () => fromModule()],
    ['useMocker with empty objects', () => fromModule(() => ({}))],
    ['useMocker with automatic mocks', () => fromModule(automaticMock)],
  ])('every decorator lets concurrent and repeated calls run on an object from %s', async (_, create) => {
    const shop = await create();
    const callAll = () =>
      Promise.all([
        shop.buy('7'),
        shop.buy('7'),
        shop.bill(),
        shop.receive('a'),
        shop.export(),
        shop.invoice(),
        shop.report(),
        shop.sweep(),
      ]);
    const results = ['seat:7', 'seat:7', 'billed', 'a', 'exported', 'invoiced', 'reported', 3];
    expect([await callAll(), await callAll()]).toEqual([results, results]);
  });

  test('the interceptors let requests through', async () => {
    @Controller()
    class Api {
      @Post()
      @UseInterceptors(LockInterceptor.on('a'), OncePerKeyInterceptor.on('b', { within: '1h' }))
      run(): string {
        return 'ran';
      }
    }
    const { post } = await serve({ controllers: [Api] });
    expect([(await post('/')).body, (await post('/')).body]).toEqual(['ran', 'ran']);
  });

  test('a real LockModule still locks, also an object that was called before it started', async () => {
    const shop = new Shop();
    await shop.buy('7');
    const imports = [LockModule.forRoot(), LockModule.forRoot({ name: 'billing' })];
    const module = Test.createTestingModule({ imports, providers: [{ provide: Shop, useValue: shop }] });
    const app = await closeLater(await module.compile()).init();
    await using _lease = await app.get(LockService).acquire('seat:7');
    await expect(shop.buy('7')).rejects.toThrow(LockTimeoutError);
  });

  test('the locks of provideLocks() still apply', async () => {
    const driver = new LockDriver();
    await driver.occupy('seat:7');
    await expect(provideLocks(new Shop(), driver.locks).buy('7')).rejects.toThrow(LockTimeoutError);
    await driver.locks.stop();
  });

  test('a method without its instance still fails', async () => {
    const { buy } = new Shop();
    await expect(buy('7')).rejects.toThrow('without its instance');
  });
});
