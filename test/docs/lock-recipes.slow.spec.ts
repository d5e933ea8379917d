/** Runs the remedies that the guides give for a burst, an outage, fake timers and an existing test of contention. */
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Injectable, Logger } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Locked, LockTimeoutError, LockUnavailableError } from 'nestjs-interlock';
import { LockDriver, LockTestingModule, passThroughByDefault, provideLocks } from 'nestjs-interlock/testing';
import { importSnippet } from './import-snippet.js';

type Method = (id: string) => Promise<void>;
type Class<Name extends string> = new () => Record<Name, Method>;

let driver: LockDriver;

beforeEach(() => {
  driver = new LockDriver();
  jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
});
afterEach(async () => {
  driver.comeUp();
  await driver.locks.stop();
  jest.restoreAllMocks();
});

/** Returns how many of the simultaneous calls succeed. The others must have timed out. */
async function successesOf(count: number, call: () => Promise<void>): Promise<number> {
  const calls = Promise.allSettled(Array.from({ length: count }, call));
  await driver.advance('10s');
  const failures = (await calls).filter((result) => result.status === 'rejected');
  for (const { reason } of failures) expect(reason).toBeInstanceOf(LockTimeoutError);
  return count - failures.length;
}

describe('a burst of 30 calls that take 400 ms', () => {
  const slowCall = (): Promise<void> =>
    new Promise((resolve) => {
      driver.clock.setTimer(resolve, 400);
    });

  async function servedBy(edit?: (code: string) => string): Promise<number> {
    const { Messages } = await importSnippet<{ Messages: Class<'send' | 'callProvider'> }>(
      'locks',
      'Keep a slow call out of the lock',
      edit,
    );
    const messages = provideLocks(new Messages(), driver.locks);
    messages.callProvider = slowCall;
    return successesOf(30, () => messages.send('ada'));
  }

  test('gets the lock 13 times if the lock covers the slow call', async () => {
    expect(await servedBy((code) => code.replace('async send', `@Locked('quota:<user>') $&`))).toBe(13);
  });

  test('is served in full by the recipe', async () => {
    expect(await servedBy()).toBe(30);
  });
});

describe('the method that runs unlocked during an outage', () => {
  async function createInbox(): Promise<{ store: Method; save: jest.Mock<Method> }> {
    const { Inbox } = await importSnippet<{ Inbox: Class<'store' | 'save'> }>(
      'locks',
      'Wait, skip or fail if already locked',
      undefined,
      1,
    );
    return Object.assign(provideLocks(new Inbox(), driver.locks), { save: jest.fn<Method>(async () => {}) });
  }

  test.each(['refusing', 'silent'] as const)('does its work once if the server is %s', async (outage) => {
    const inbox = await createInbox();
    driver.goDown(outage);

    expect(await successesOf(1, () => inbox.store('7'))).toBe(1);
    expect(inbox.save.mock.calls).toEqual([['7']]);
  });

  test('still respects a busy key', async () => {
    const inbox = await createInbox();
    await driver.occupy('inbox:7');

    expect(await successesOf(1, () => inbox.store('7'))).toBe(0);
    expect(inbox.save).not.toHaveBeenCalled();
  });

  test('does not repeat work that has itself failed with an outage', async () => {
    const inbox = await createInbox();
    inbox.save.mockImplementation(async () => {
      driver.goDown();
      await driver.locks.acquire('other', { wait: 0 }).finally(() => driver.comeUp());
    });

    await Promise.all([
      expect(inbox.store('7')).rejects.toThrow(LockUnavailableError),
      driver.advance('10s'),
    ]);
    expect(inbox.save).toHaveBeenCalledTimes(1);
  });
});

test('advanceTimersByTimeAsync() fires the timer of a method with pass-through locks', async () => {
  class Orders {
    @Locked('order')
    settle(): Promise<string> {
      return new Promise((resolve) => {
        setTimeout(resolve, 3_000, 'settled');
      });
    }
  }
  jest.useFakeTimers();
  try {
    const settled = provideLocks(new Orders()).settle();
    await jest.advanceTimersByTimeAsync(3_000);

    expect(await settled).toBe('settled');
  } finally {
    jest.useRealTimers();
  }
});

describe('a test of contention under passThroughByDefault()', () => {
  @Injectable()
  class Exports {
    @Locked('export', { wait: 0 })
    async run(): Promise<void> {
      await driver.clock.settle();
    }
  }

  beforeEach(passThroughByDefault);

  test.each([
    { setup: 'no module', imports: [], second: 'fulfilled' },
    { setup: 'driven()', imports: [LockTestingModule.driven()], second: 'rejected' },
  ])('finds the second call $second with $setup', async ({ imports, second }) => {
    const app = await Test.createTestingModule({ imports, providers: [Exports] }).compile();

    const results = await Promise.allSettled([app.get(Exports).run(), app.get(Exports).run()]);
    await app.close();

    expect(results.map(({ status }) => status)).toEqual(['fulfilled', second]);
  });
});
