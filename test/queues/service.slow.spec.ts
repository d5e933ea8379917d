import { describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger } from '@nestjs/common';
import { context, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace';
import { JobService } from 'nestjs-interlock';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { Consumes, QueueFullError, QueueModule, type Message } from 'nestjs-interlock/queues';
import { SignalService } from 'nestjs-interlock/signals';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { Gate } from '../support/gate.js';
import { HandlerApps } from '../support/apps/handler-app.js';
import { Reader } from '../support/apps/telemetry-ledger.js';

const apps = new HandlerApps();
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
const refusePushes = () =>
  jest.spyOn(MemoryQueueStore.prototype, 'push').mockRejectedValue(new BackendError('read-only', 'denied'));
const never = (): Promise<never> => new Gate<never>().opened;

describe('reject', () => {
  it('takes a message from its handler in another process, and lets the next one of its key run', async () => {
    const gate = new Gate();
    const started: Message[] = [];
    class Orders {
      @Consumes('q', { concurrency: 2 })
      async handle(message: Message): Promise<void> {
        started.push(message);
        if (message.data === 0) await gate.opened;
      }
    }
    await apps.start([Orders]);
    const { queues, events } = await apps.start();
    const [{ id } = { id: '' }] = await queues.pushAll(
      'q',
      range(2).map((data) => ({ data, key: 'k' })),
    );
    await apps.clock.advance(100);
    expect([await queues.reject('q', id, 'hangs'), await queues.reject('q', id)]).toEqual([true, false]);
    await apps.clock.advance(100);
    expect(started.map(({ data }) => data)).toEqual([0, 1]);
    await apps.clock.advance(11_000);
    expect(started[0]?.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'gone' });
    gate.open();
    await apps.clock.advance(100);
    expect((await queues.listDead('q')).messages).toMatchObject([{ id, death: { reason: 'hangs' } }]);
    expect(events.filter(({ type }) => type === 'message-dead')).toMatchObject([{ id, reason: 'hangs' }]);
  });

  it.each([
    ['at once in its own process', true, 0],
    ['by the next renewal in another process', false, 11_000],
  ])('keeps a prefetched message from its handler, %s', async (_, isOwn, waitMs) => {
    const gate = new Gate();
    const handled: unknown[] = [];
    class Orders {
      @Consumes('q', { prefetch: 10 })
      async handle({ data }: Message): Promise<void> {
        await gate.opened;
        handled.push(data);
      }
    }
    const other = await apps.start();
    const pushed = await other.queues.pushAll(
      'q',
      range(3).map((data) => ({ data })),
    );
    const own = await apps.start([Orders]);
    await apps.clock.advance(100);
    expect(await own.queues.inspect('q')).toMatchObject({ inFlight: 3 });
    await (isOwn ? own : other).queues.reject('q', pushed[1]!.id);
    await apps.clock.advance(waitMs);
    gate.open();
    await apps.clock.advance(100);
    expect(handled).toEqual([0, 2]);
    expect(await own.queues.inspect('q')).toMatchObject({ waiting: 0, inFlight: 0, dead: 1 });
  });

  it('warns only if the dead-letter queue is full, and moves the message once there is room', async () => {
    const { queues } = await apps.start([], { queues: { maxDead: 1 } });
    const [first, second] = [await queues.push('q', 1, { delay: '1d' }), await queues.push('q', 2)];
    await queues.reject('q', first.id);
    expect(apps.log).not.toContain('is full');
    expect(await queues.reject('q', second.id)).toBe(true);
    expect(apps.log).toContain('its dead-letter queue is full');
    await queues.deleteDead('q', first.id);
    await apps.clock.advance(10_000);
    expect(await queues.take('q')).toBeNull();
    expect((await queues.listDead('q')).messages).toMatchObject([{ data: 2, death: { reason: 'rejected' } }]);
  });

  it('refuses invalid arguments', async () => {
    const { queues } = await apps.start();
    await expect(queues.reject('q:dead', 'a')).rejects.toThrow('pass the name of its source queue');
    await expect(queues.reject('q', { id: 'a' } as never)).rejects.toThrow('as push returns it');
    await expect(queues.reject('q', 'a', new Error('no') as never)).rejects.toThrow('pass a string');
  });
});

describe('the error of a handler', () => {
  it("has no parameters of Drizzle's statement if it is passed as a string", async () => {
    const { queues } = await apps.start([], { queues: { maxDeliveries: 1 } });
    const error = 'Failed query: insert\nparams: 1,hunter2';
    await queues.pushAll('q', [{ data: 1 }, { data: 2 }]);
    await (await queues.take('q'))?.nack({ error });
    await (await queues.take('q'))?.reject(error);
    const deaths = (await queues.listDead('q')).messages.map(({ death }) => JSON.stringify(death));
    expect(deaths).toEqual(Array(2).fill(expect.stringContaining('Failed query: insert')));
    expect(deaths.join() + apps.log).not.toContain('hunter2');
  });

  it.each(['x', '界', '🔒'])(
    'is logged whole with its stack, and stored with both ends, if it is made of %s',
    async (filler) => {
      const errors = jest.spyOn(Logger.prototype, 'error').mockImplementation(() => undefined);
      const statement = `insert ${filler.repeat(3_000)}`;
      function saveOrder(): never {
        const cause = new Error('duplicate key\n\u001b[31m');
        throw Object.assign(new Error(statement, { cause }), { headers: { authorization: 'secret' } });
      }
      class Orders {
        @Consumes('q')
        async handle(): Promise<void> {
          saveOrder();
        }
      }
      const { queues } = await apps.start([Orders], { queues: { maxDeliveries: 1 } });
      await queues.push('q', 1);
      await apps.clock.advance(100);
      expect(errors.mock.calls).toEqual([
        [expect.stringContaining(`${statement}: duplicate key`), expect.stringContaining('at saveOrder')],
      ]);
      expect(errors.mock.calls.join()).not.toContain('\u001b');
      expect(errors.mock.calls.join()).not.toContain('secret');
      const { error = '' } = (await queues.listDead('q')).messages[0]!.death;
      expect(error).toMatch(new RegExp(`^insert ${filler}+ … ${filler}+: duplicate key\n`, 'u'));
      expect(error.length).toBeLessThanOrEqual(500);
      expect(apps.log).toMatch(/was dead-lettered .*duplicate key/);
    },
  );
});

describe('batches', () => {
  it('keep their order when a failed pushAll is retried', async () => {
    const { queues } = await apps.start();
    const all = range(100).map((data) => ({ data, dedupe: { id: `event-${data}` } }));
    const push = refusePushes();
    await expect(apps.finish(queues.pushAll('q', all))).rejects.toThrow('read-only');
    push.mockRestore();
    await apps.finish(queues.pushAll('q', all));
    expect((await queues.takeMany('q', { max: 100 })).map(({ data }) => data)).toEqual(range(100));
  });

  it('do not overtake a failed push of the same key', async () => {
    const { queues } = await apps.start();
    const push = refusePushes();
    const first = queues.push('q', 1, { key: 'a' }).finally(() => push.mockRestore());
    await apps.clock.advance(1_500);
    const later = [queues.push('q', 2, { key: 'a' }), queues.push('q', 3, { key: 'b' })];
    const results = await apps.finish(Promise.allSettled([first, ...later]));
    expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled']);
  });

  it('do not fail behind an atomic one that is too large for the server', async () => {
    const { queues } = await apps.start([], { queues: { queues: { q: { maxLength: 100 } } } });
    const tooLarge = range(5).map(() => ({ data: 'x'.repeat(900_000) }));
    const push = refusePushes();
    const first = queues.pushAll('q', tooLarge).finally(() => push.mockRestore());
    const later = [queues.push('q', 1), queues.push('q', 'x'.repeat(900_000))];
    const results = await apps.finish(Promise.allSettled([first, ...later]));
    expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
    await expect(first).rejects.toThrow("5 MB may exceed the server's limit");
  });

  it('share one deadline in an outage', async () => {
    const { queues } = await apps.start();
    await queues.pushAll(
      'q',
      range(1_000).map((data) => ({ data })),
    );
    const held: Message[] = [];
    while (held.length < 1_000) held.push(...(await queues.takeMany('q', { max: 100 })));
    jest.spyOn(MemoryQueueStore.prototype, 'push').mockImplementation(never);
    jest.spyOn(MemoryQueueStore.prototype, 'receive').mockImplementation(never);
    const failed = { pushes: 0, acks: 0 };
    for (const message of held) {
      queues.push('q', 1).catch(() => failed.pushes++);
      message.ack().catch(() => failed.acks++);
    }
    await apps.clock.advance(4_000);
    expect(failed).toEqual({ pushes: 1_000, acks: 1_000 });
  });

  it('are limited by bytes in both directions', async () => {
    const { queues } = await apps.start();
    const push = jest.spyOn(MemoryQueueStore.prototype, 'push');
    await queues.pushAll(
      'small',
      range(3).map(() => ({ data: '€'.repeat(60_000) })),
    );
    expect(push.mock.calls.map(([, , batches]) => batches.flat().length)).toEqual([1, 1, 1]);
    await queues.pushAll(
      'q',
      range(4).map(() => ({ data: 'x'.repeat(900_000) })),
    );
    expect((await queues.takeMany('q', { max: 4 })).length).toBe(1);
    const rest = await Promise.all(range(4).map(() => queues.take('q')));
    expect(rest.map(Boolean)).toEqual([true, true, true, false]);
  });
});

describe('shutdown', () => {
  it('returns unsettled messages and sends queued pushes', async () => {
    const [closing, { queues }] = [await apps.start(), await apps.start()];
    await queues.push('q', 1);
    const message = await closing.queues.take('q');
    const push = refusePushes();
    const pushed = closing.queues.push('late', 1).catch((error: unknown) => error);
    push.mockRestore();
    await apps.finish(closing.app.close());
    expect(message?.signal.aborted).toBe(true);
    expect(await queues.take('q')).toMatchObject({ deliveries: 1 });
    expect(await pushed).toMatchObject({ duplicate: false });
  });
});

describe('payloads', () => {
  class Money {
    readonly #cents = 5;
    get cents(): number {
      return this.#cents;
    }
  }

  it.each<[string, unknown]>([
    ['a Set', new Set([1])],
    ['a Map', new Map([[1, 2]])],
    ['an Error', new Error('x')],
    ['a Promise', Promise.resolve(1)],
    ['NaN', NaN],
    ['an invalid Date', new Date(NaN)],
    ['a URLSearchParams', new URLSearchParams('a=1')],
    ['a Money', new Money()],
    ['a Date', { toJSON: () => new Date(0) }],
  ])('refuse %s, as a whole or in a property', async (kind, value) => {
    const { app, queues } = await apps.start();
    const data = { items: [{ value: 1 }, { value }] };
    const senders = [
      (one: unknown) => queues.push('q', one),
      (one: unknown) => queues.pushAll('q', [{ data: 1 }, { data: one }]),
      (one: unknown) => app.get(SignalService).broadcast('s', one),
      (one: unknown) => app.get(JobService).schedule('j', { handler: 'h', every: '1h', data: one }),
    ];
    for (const send of senders) {
      await expect(send(value)).rejects.toThrow(kind);
      await expect(send(data)).rejects.toThrow(`"data.items[1].value" is ${kind}`);
      await expect(send({ toJSON: () => data })).rejects.toThrow(`"data.items[1].value" is ${kind}`);
    }
    expect(await queues.take('q')).toBeNull();
  });

  it('may lose content in a queue without strictPayloads', async () => {
    const { queues } = await apps.start([], { queues: { queues: { lax: { strictPayloads: false } } } });
    await queues.push('lax', { tags: new Set([1]) });
    await expect(queues.push('lax', Promise.resolve(1))).rejects.toThrow('"data" is a Promise');
    expect(apps.warnings).toEqual([]);
  });

  it('accept dates, DTOs, toJSON and undefined properties', async () => {
    class Dto {
      readonly id = 1;
      readonly note: string | undefined;
      get label(): string {
        return `#${this.id}`;
      }
    }
    class Empty {}
    const { app, queues } = await apps.start();
    const set = Object.assign(new Set([1]), { toJSON: () => [1] });
    const converted = [set, new URL('https://example.com'), { a: { toJSON: () => undefined } }];
    for (const data of [{}, null, new Empty(), new Dto(), new Date(), { a: undefined }, ...converted]) {
      await queues.push('q', data);
      await app.get(SignalService).broadcast('s', data);
      await app.get(JobService).schedule('j', { handler: 'h', every: '1h', data });
    }
    expect(apps.warnings).toEqual([]);
    expect(() => QueueModule.forRoot({ strictPayloads: 1 as never })).toThrow('strictPayloads is 1');
  });
});

describe('dead letters', () => {
  it('are reported when they expire or time out, with a bounded log', async () => {
    const { queues, events } = await apps.start([], { queues: { maxDeliveries: 1 } });
    await queues.pushAll('q', [{ data: 1 }, ...range(29).map((data) => ({ data, ttl: 100 }))]);
    await queues.take('q', { visibility: 100, renew: false });
    await apps.clock.advance(300);
    await queues.take('q');
    await apps.clock.advance(5_000);
    const reasons = events.flatMap((event) => (event.type === 'message-dead' ? [event.reason] : []));
    expect(reasons.sort()).toEqual([...range(29).map(() => 'expired'), 'timeout']);
    expect(apps.warnings.filter((line) => line.includes('was dead-lettered'))).toHaveLength(10);
    expect(apps.log).toContain('20 more messages were dead-lettered');
  });

  it('of one queue do not use up the log lines of another', async () => {
    const { queues } = await apps.start([]);
    for (const queue of [...range(12).map(() => 'noisy'), 'quiet']) {
      await queues.push(queue, 1);
      await (await queues.take(queue))?.reject();
    }
    expect(apps.log).toContain('of queue quiet was dead-lettered');
  });

  it('are logged with their cause in plain words', async () => {
    const { queues } = await apps.start([], { queues: { maxDeliveries: 1 } });
    await queues.pushAll('q', [...range(4).map((data) => ({ data })), { data: 4, ttl: 100 }]);
    await (await queues.take('q'))?.nack({ error: 'no such address' });
    await (await queues.take('q'))?.reject();
    await (await queues.take('q'))?.reject('spam');
    await queues.take('q', { visibility: 100, renew: false });
    await apps.clock.advance(300);
    await queues.take('q');
    expect(apps.warnings.flatMap((line) => /was dead-lettered (.*)\. Fix/.exec(line)?.[1] ?? [])).toEqual([
      'because its only attempt failed: "no such address"',
      'because it was rejected',
      'because it was rejected as "spam"',
      'because its consumer crashed or exceeded the visibility timeout in its only attempt',
      'because its ttl ended before a consumer received it',
    ]);
  });

  it('keep no password of a URL in their error or reason', async () => {
    const { queues } = await apps.start([], { queues: { maxDeliveries: 1 } });
    const text = 'Cannot reach https://shop:hunter2@example.com';
    await queues.pushAll(
      'q',
      range(3).map((data) => ({ data })),
    );
    await (await queues.take('q'))?.nack({ error: new Error(text) });
    await (await queues.take('q'))?.nack({ error: text });
    await (await queues.take('q'))?.reject(text);
    const shown = JSON.stringify([await queues.listDead('q'), apps.warnings]);
    expect(shown.match(/shop:[^@]*@/g)).toEqual(range(6).map(() => 'shop:***@'));
  });

  it('can be listed, retried and deleted one by one', async () => {
    const { queues } = await apps.start([], { queues: { maxLength: 1 } });
    const ids: string[] = [];
    for (const data of range(3)) {
      ids.push((await queues.push('q', data, { key: 'a b' })).id);
      await (await queues.take('q'))?.reject('bad');
    }
    const { messages, cursor } = await queues.listDead('q', { limit: 2 });
    expect(messages).toMatchObject([
      { id: ids[0], data: 0, key: 'a b', death: { reason: 'bad' } },
      { data: 1 },
    ]);
    expect(await queues.listDead('q', { cursor })).toMatchObject({
      messages: [{ data: 2 }],
      cursor: undefined,
    });
    expect(await queues.retryDead('q', ids[1]!)).toBe(true);
    await expect(queues.retryDead('q', ids[0]!)).rejects.toThrow(QueueFullError);
    expect(await queues.pop('q')).toMatchObject({ data: 1 });
    expect([await queues.deleteDead('q', ids[0]!), await queues.retryDead('q', ids[0]!)]).toEqual([
      true,
      false,
    ]);
    expect(await queues.deleteDead('q', 'no such|id')).toBe(false);
    await expect(queues.listDead('q:dead')).rejects.toThrow('source queue');
    await expect(queues.listDead('q', { cursor: 'a b' })).rejects.toThrow('cursor is "a b"');
  });
});

describe('telemetry', () => {
  it('continues the trace of a push in its handler, and measures the queue', async () => {
    let activeSpan: string | undefined;
    @Injectable()
    class Worker {
      @Consumes('q') async run(): Promise<void> {
        await apps.sleep(2_000);
        activeSpan = trace.getActiveSpan()?.spanContext().spanId;
        throw new TypeError('secret');
      }
    }
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    const [reader, exporter] = [new Reader(), new InMemorySpanExporter()];
    const tracerProvider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
    const producer = await apps.start();
    const { locks } = await apps.start([Worker], { queues: { maxDeliveries: 1 } });
    instrumentLocks(producer.locks, { tracerProvider, metrics: false });
    instrumentLocks(locks, { tracerProvider, meterProvider: new MeterProvider({ readers: [reader] }) });
    await producer.queues.pushAll(
      'q',
      range(4).map((data) => ({ data })),
    );
    await apps.clock.advance(3_000);
    context.disable();

    const [send, process] = exporter.getFinishedSpans();
    expect([send?.name, process?.name]).toEqual(['send q', 'process q']);
    expect(process?.parentSpanContext?.spanId).toBe(send?.spanContext().spanId);
    expect(process?.spanContext()).toMatchObject({
      traceId: send?.spanContext().traceId,
      spanId: activeSpan,
    });
    expect(process?.status).toEqual({ code: SpanStatusCode.ERROR });
    const metrics = (await reader.collect()).resourceMetrics.scopeMetrics[0]?.metrics ?? [];
    const values = metrics.map(({ descriptor, dataPoints }) => [
      descriptor.name,
      dataPoints.map(({ value }) => value),
    ]);
    expect(Object.fromEntries(values)).toMatchObject({
      'interlock.queue.depth': [2, 0, 1, 1],
      'interlock.queue.oldest.age': [expect.closeTo(3)],
      'interlock.queue.process.duration': [{ count: 1, sum: 2 }],
      'interlock.queue.dead_letters': expect.arrayContaining([0, 1]),
    });
  });
});
