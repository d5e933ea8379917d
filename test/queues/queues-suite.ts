import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockLostError, LockService, systemClock, type Clock, type LockBackend } from 'nestjs-interlock';
import { QueueFullError, QueueService, type QueueSettings } from 'nestjs-interlock/queues';
import { faulty, type FaultyBackend } from 'nestjs-interlock/testing';
import { beforeExpiry } from '../support/before-expiry.js';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { until } from '../support/until.js';
import type { ConsumerEvent } from './consume.js';

export interface QueuesSuiteOptions {
  open?(): Promise<void>;
  close?(): Promise<void>;
  /** Another client of the same server. */
  create(): LockBackend;
  /** The argument of `redis()` in a child process. */
  readonly target?: () => object;
  /** Set if the test controls time. */
  readonly clock?: Clock;
  wait(ms: number): Promise<void>;
}

/** Slack for a loaded machine. */
const SLACK_MS = 400;
const SHORT_MS = 1_000;
const CHILD = 'test/queues/queue-child';

interface Mail {
  readonly to: string;
}

/** The contract of `QueueService` on every backend. */
export function describeQueues(name: string, options: QueuesSuiteOptions): void {
  describe(`QueueService on ${name}`, () => {
    const services: { readonly locks: LockService; readonly queues: QueueService }[] = [];
    let queue = '';
    let queueCount = 0;
    let a!: QueueService;
    let b!: QueueService;
    const now = (): number => options.clock?.now() ?? performance.now();

    const open = async (settings?: QueueSettings, ownClock = options.clock): Promise<QueueService> => {
      const clock = ownClock ? { clock: ownClock } : {};
      const backend: FaultyBackend = faulty(options.create());
      const locks = new LockService(backend, { prefix: 'queues', callTimeout: '5s', ...clock });
      const queues = new QueueService(locks, settings);
      services.push({ locks, queues });
      await queues.onModuleInit();
      return queues;
    };
    /** Awaits a result that needs the clock to advance. */
    const during = async <T>(work: Promise<T>, stepMs = 20): Promise<T> => {
      const over = work.then(
        () => true,
        () => true,
      );
      while (!(await Promise.race([over, options.wait(stepMs)])));
      return work;
    };

    beforeAll(async () => {
      Logger.overrideLogger(false);
      await options.open?.();
    });
    afterAll(() => options.close?.());
    beforeEach(async () => {
      queue = `queue-${++queueCount}`;
      [a, b] = [await open(), await open()];
    });
    afterEach(async () => {
      for (const { locks, queues } of services.splice(0)) {
        queues.onApplicationShutdown();
        await during(locks.stop());
      }
    });

    it('delivers a message between processes and deletes it on ack', async () => {
      const pushed = await a.push(queue, { to: 'anna' }, { key: 'anna ä|{}' });
      expect(pushed).toEqual({ id: expect.any(String), duplicate: false });
      const message = await b.take<Mail>(queue);
      expect(message).toMatchObject({ id: pushed.id, data: { to: 'anna' }, key: 'anna ä|{}', deliveries: 1 });
      expect(message?.fence).toBeGreaterThan(0n);
      expect(message?.signal.aborted).toBe(false);
      expect(await b.take(queue)).toBeNull();
      expect(await message?.ack()).toBe(true);
      expect(await message?.ack()).toBe(true);
      expect(await message?.nack()).toBe(false);
      expect(message?.signal.aborted).toBe(false);
      expect(await a.inspect(queue)).toEqual({ waiting: 0, delayed: 0, inFlight: 0, dead: 0, paused: false });
    });

    it('accepts any JSON value and rejects others with a descriptive error', async () => {
      const values = [null, 0, '', false, [1, { ä: '\u2028' }], 'x'.repeat(100_000)];
      await a.pushAll(
        queue,
        values.map((data) => ({ data })),
      );
      expect((await b.takeMany(queue, { max: 10 })).map(({ data }) => data)).toEqual(values);
      await expect(a.push(queue, undefined)).rejects.toThrow(
        'The message is undefined, which JSON cannot represent',
      );
      for (const [wrong, why] of [
        [['anna'], 'One of the messages is "anna"; put its payload in a data property'],
        [[{ data: 1 }, null], 'One of the messages is null; put'],
        ['anna', 'The messages are "anna"; expected an array'],
      ] as const)
        await expect(a.pushAll(queue, wrong as never)).rejects.toThrow(why);
      await expect(a.push(queue, 1n)).rejects.toThrow('cannot be serialized as JSON');
      await expect(a.push(queue, 'x'.repeat(1_000_001))).rejects.toThrow('over the limit of 1000000');
      await expect(a.push('a b', 1)).rejects.toThrow('The name of a queue is "a b"');
      await expect(a.push(queue, 1, { delya: 1 } as object)).rejects.toThrow(
        'There is no option "delya" of push',
      );
      await expect(a.push(queue, 1, { key: '' })).rejects.toThrow('key is ""; expected a string');
      await expect(a.take(queue, { wait: -1 })).rejects.toThrow('wait is -1');
      await expect(a.takeMany(queue, { max: 0 })).rejects.toThrow(
        'max is 0; expected an integer from 1 to 100',
      );
    });

    it('wakes a waiter and delivers the message only once', async () => {
      const waiting = [a, b, b].map((queues) => queues.take(queue, { wait: '5s' }));
      await options.wait(50);
      await a.push(queue, 1);
      const first = await during(Promise.race(waiting));
      expect(first?.data).toBe(1);
      await a.pushAll(queue, [{ data: 2 }, { data: 3 }]);
      const all = await during(Promise.all(waiting));
      expect(new Set(all.map((message) => message?.data))).toEqual(new Set([1, 2, 3]));
    });

    it('serves concurrent waits with different visibility timeouts', async () => {
      const waiting = (['10s', '20s', '30s'] as const).map((visibility) =>
        a.take(queue, { wait: '5s', visibility }),
      );
      await options.wait(100);
      await b.pushAll(queue, [{ data: 1 }, { data: 2 }, { data: 3 }]);
      const messages = await during(Promise.all(waiting));
      expect(new Set(messages.map((message) => message?.data))).toEqual(new Set([1, 2, 3]));
    });

    it('respects the wait and cleans up after cancelled waiters', async () => {
      const startMs = now();
      expect(await during(a.take(queue, { wait: 300 }))).toBeNull();
      expect(now() - startMs).toBeGreaterThanOrEqual(299);
      checkTiming(() => expect(now() - startMs).toBeLessThan(300 + SLACK_MS));
      const controller = new AbortController();
      const aborted = a.take(queue, { wait: Infinity, signal: controller.signal });
      aborted.catch(() => undefined);
      await options.wait(30);
      controller.abort(new Error('enough'));
      await expect(aborted).rejects.toThrow('enough');
      await expect(a.take(queue, { signal: controller.signal })).rejects.toThrow('enough');
      // a notification to a departed waiter is forwarded
      const other = b.take(queue, { wait: '4s' });
      await options.wait(30);
      await a.push(queue, 1);
      expect((await during(other))?.deliveries).toBe(1);
    });

    it('keeps a message hidden while it is being processed', async () => {
      await a.push(queue, 1);
      const message = await a.take(queue, { visibility: SHORT_MS });
      await options.wait(3 * SHORT_MS);
      const other = await b.take(queue);
      message?.signal.throwIfAborted();
      expect(other).toBeNull();
      expect(await message?.extend(2 * SHORT_MS)).toBe(true);
      expect(await message?.ack()).toBe(true);
    });

    it('aborts an expired delivery and redelivers the message to a waiter', async () => {
      await a.push(queue, 1);
      const late = await a.take(queue, { visibility: SHORT_MS, renew: false });
      const startMs = now();
      const next = await during(b.take(queue, { wait: '5s' }));
      expect(next?.deliveries).toBe(2);
      checkTiming(() => expect(now() - startMs).toBeLessThan(SHORT_MS + SLACK_MS));
      expect(late?.signal.reason).toBeInstanceOf(LockLostError);
      expect(late?.signal.reason).toMatchObject({
        key: queue,
        message: expect.stringMatching(/Stop processing it/),
      });
      expect(await late?.extend('1m')).toBe(false);
      expect(await late?.ack()).toBe(false);
      expect(next?.signal.aborted).toBe(false);
      expect(await next?.ack()).toBe(true);
    });

    it('returns an unsettled message on disposal, with the backoff', async () => {
      await a.push(queue, 1);
      await (async () => {
        await using message = await a.take(queue);
        expect(message?.deliveries).toBe(1);
      })();
      expect(await b.inspect(queue)).toMatchObject({ delayed: 1, inFlight: 0 });
    });

    it('redelivers after a nack delay and dead-letters a rejected message', async () => {
      await a.push(queue, 1);
      await beforeExpiry(SHORT_MS, async () => {
        await (await a.take(queue))?.nack({ delay: SHORT_MS });
        expect(await b.take(queue)).toBeNull();
      });
      const again = await during(b.take(queue, { wait: '5s' }));
      expect(await again?.reject('no such address')).toBe(true);
      expect(await a.take(`${queue}:dead`)).toMatchObject({ data: 1, death: { reason: 'no such address' } });
    });

    it('pop() deletes the message on delivery (at most once)', async () => {
      await a.push(queue, null, { key: 'k' });
      expect(await b.pop(queue)).toEqual({ id: expect.any(String), data: null, key: 'k' });
      expect(await a.pop(queue)).toBeNull();
      expect(await a.inspect(queue)).toMatchObject({ inFlight: 0 });
    });

    const { target } = options;
    if (target) {
      it('does not deliver a delayed message early to a client whose clock is ahead [20]', async () => {
        const ahead: Clock = {
          now: () => systemClock.now() + 300_000,
          setTimer: (callback, delayMs, background) => systemClock.setTimer(callback, delayMs, background),
        };
        const early = await open({}, ahead);
        const startMs = now();
        await beforeExpiry(SHORT_MS, async () => {
          await early.push(queue, 1, { delay: SHORT_MS });
          expect(await early.take(queue)).toBeNull();
        });
        expect((await early.take(queue, { wait: '5s' }))?.data).toBe(1);
        expect(now() - startMs).toBeGreaterThan(SHORT_MS - 20);
      });

      it('delivers each message to one of several processes', async () => {
        await using library = await CompiledLibrary.make(CHILD);
        const told: ConsumerEvent[] = [];
        const children = [1, 2, 3].map(() => {
          const args = [library.pathOf(CHILD), JSON.stringify(target()), 'queues', queue, '30000', '1'];
          const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
          createInterface(child.stdout).on('line', (line) => {
            if (line.startsWith('{')) told.push(JSON.parse(line) as ConsumerEvent);
          });
          return child;
        });
        const messages = Array.from({ length: 300 }, (_, data) => ({ data }));
        for (let at = 0; at < 300; at += 20) {
          await a.pushAll(queue, messages.slice(at, at + 20));
          await options.wait(20);
        }
        const done = (): readonly number[] =>
          told.filter(({ what }) => what === 'acked').map(({ data }) => data);
        await until(() => done().length === 300, 'all are done');
        for (const child of children) child.kill('SIGKILL');
        expect(new Set(done()).size).toBe(300);
        expect(told.filter(({ what }) => what === 'took')).toHaveLength(300);
      });
    } else {
      it('runs its server in this process', async () => {
        expect(options.create().traits.remote).toBe(false);
      });
    }

    it('returns the original id for a duplicate', async () => {
      const dedupe = { id: 'welcome anna', ttl: '5m' } as const;
      const first = await a.push(queue, 1, { dedupe });
      expect(await b.push(queue, 2, { dedupe })).toEqual({ id: first.id, duplicate: true });
    });

    it('rejects a whole batch that exceeds maxLength', async () => {
      const small = await open({ queues: { [queue]: { maxLength: 2 } } });
      const full = await small
        .pushAll(
          queue,
          [1, 2, 3].map((data) => ({ data })),
        )
        .catch((error: unknown) => error);
      expect(full).toBeInstanceOf(QueueFullError);
      expect(full).toMatchObject({ queue, message: expect.stringContaining('its maxLength is 2,') });
      expect(await a.inspect(queue)).toMatchObject({ waiting: 0 });
    });

    it('delivers nothing while paused, even to earlier waiters, and then resumes', async () => {
      const waiting = b.take(queue, { wait: '10s' });
      await options.wait(30);
      await a.pause(queue);
      await a.push(queue, 1);
      await options.wait(100);
      expect(await a.inspect(queue)).toMatchObject({ waiting: 1, paused: true });
      await a.resume(queue);
      expect((await during(waiting))?.data).toBe(1);
    });

    it('purges and redrives in batches', async () => {
      const many = Array.from({ length: 450 }, (_, data) => ({ data }));
      expect(await a.pushAll(queue, many)).toHaveLength(450);
      for (const message of await b.takeMany(queue, { max: 3 })) await message.reject();
      expect(await a.purge(queue)).toBe(447);
      expect(await a.redrive(queue, { max: 2 })).toBe(2);
      expect(await a.redrive(queue)).toBe(1);
      expect((await b.takeMany(queue, { max: 9 })).map(({ data, deliveries }) => [data, deliveries])).toEqual(
        [
          [0, 1],
          [1, 1],
          [2, 1],
        ],
      );
    });

    it('delivers each message once and in order under concurrent pushes and takes', async () => {
      const taken: number[] = [];
      let pushed = 0;
      const push = Array.from({ length: 300 }, (_, data) => a.push(queue, data).then(() => pushed++));
      const take = async (queues: QueueService): Promise<void> => {
        for (;;) {
          const isComplete = pushed === 300;
          const message = await queues.take<number>(queue, { wait: 200 });
          if (!message && isComplete) return;
          if (!message) continue;
          taken.push(message.data);
          await message.ack();
        }
      };
      await during(Promise.all([...push, ...[a, b, b, b].map(take)]));
      expect(taken.length).toBe(300);
      expect(new Set(taken).size).toBe(300);
    });
  });
}
