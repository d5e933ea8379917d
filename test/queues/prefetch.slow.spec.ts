import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import {
  Consumes,
  QueueModule,
  QueueService,
  type Message,
  type PushOptions,
  type QueueSettings,
} from 'nestjs-interlock/queues';
import { sleep } from '../../lib/common/time/timeouts.js';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { guardedApp } from '../support/apps/guarded-app.js';
import { Gate } from '../support/gate.js';
import { until } from '../support/until.js';

@Injectable()
class Worker {
  readonly started: string[] = [];
  readonly gate = new Gate();

  @Consumes('work', { concurrency: 2, prefetch: 8 })
  async run({ data, deliveries }: Message<number>): Promise<void> {
    this.started.push(`${data}:${deliveries}`);
    await this.gate.opened;
  }
}

/** Starts a producer with a backlog of ten messages, then a consumer whose handlers wait for the gate. */
async function start(settings: QueueSettings = {}, optionsOf = (_data: number): PushOptions => ({})) {
  const { app, clock, server } = await guardedApp({ imports: [QueueModule.forRoot(settings)] });
  const queues = app.get(QueueService);
  await queues.pushAll(
    'work',
    Array.from({ length: 10 }, (_, data) => ({ data, ...optionsOf(data) })),
  );
  const consume = async () => {
    const metadata = { imports: [QueueModule.forRoot(settings)], providers: [Worker] };
    const consumer = await guardedApp(metadata, { clock, server });
    const worker = consumer.app.get(Worker);
    await until(() => worker.started.length === 2, 'both handlers run');
    await clock.settle();
    const finish = async (count: number): Promise<string[]> => {
      worker.gate.open();
      await until(() => worker.started.length === count, 'all messages are handled');
      return worker.started;
    };
    return { app: consumer.app, worker, finish };
  };
  return { queues, clock, consume };
}

const firstDeliveries = Array.from({ length: 10 }, (_, data) => `${data}:1`);

describe('@Consumes with prefetch', () => {
  it('receives half that many further messages at a time, renews them, and handles them in order within its concurrency', async () => {
    const { queues, clock, consume } = await start();
    const { worker, finish } = await consume();
    await clock.advance(100_000);
    expect(await queues.take('work')).toMatchObject({ data: 6 });
    expect(await queues.inspect('work')).toMatchObject({ waiting: 3, inFlight: 7 });
    expect(worker.started).toHaveLength(2);
    expect(await finish(9)).toEqual(firstDeliveries.filter((one) => one !== '6:1'));
  });

  it('returns them at shutdown, before the running handlers end, without counting a delivery', async () => {
    const { queues, clock, consume } = await start();
    const { app, worker } = await consume();
    const closed = app.close();
    await clock.settle();
    expect(await queues.take('work')).toMatchObject({ data: 2, deliveries: 1 });
    worker.gate.open();
    await closed;
    expect(worker.started).toEqual(['0:1', '1:1']);
    expect(await queues.inspect('work')).toMatchObject({ waiting: 7, inFlight: 1 });
  });

  it('takes only the first message of a key', async () => {
    const { queues, consume } = await start({}, (data) => ({ key: `k${data % 3}` }));
    const { finish } = await consume();
    expect(await queues.inspect('work')).toMatchObject({ waiting: 7, inFlight: 3 });
    expect((await finish(10)).filter((one) => /[0369]:/.test(one))).toEqual(['0:1', '3:1', '6:1', '9:1']);
  });

  it.each([
    ['has only one delivery', { maxDeliveries: 1 }, {}],
    ['has a TTL', {}, { ttl: '1h' }],
  ] as const)('leaves a message in the queue that %s', async (_, settings, options) => {
    const { queues, consume } = await start(settings, () => options);
    const { finish } = await consume();
    expect(await queues.inspect('work')).toMatchObject({ waiting: 8, inFlight: 2 });
    expect(await finish(10)).toEqual(firstDeliveries);
  });

  it('leaves the messages of a crashed consumer in the queue, so that a second crash cannot use them up', async () => {
    const { queues, clock, consume } = await start({ maxDeliveries: 3 });
    await queues.takeMany('work', { max: 10, renew: false });
    await clock.advance(31_000);
    const { finish } = await consume();
    expect(await queues.inspect('work')).toMatchObject({ waiting: 8, inFlight: 2 });
    expect(await finish(10)).toEqual(firstDeliveries.map((one) => one.replace(':1', ':2')));
  });

  it.each([-1, 1.5, 10_001, 'five'])('rejects %p', (prefetch) => {
    const descriptor = Object.getOwnPropertyDescriptor(Worker.prototype, 'run')!;
    expect(() =>
      Consumes('work', { prefetch: prefetch as number })(Worker.prototype, 'run', descriptor),
    ).toThrow(/^prefetch is .*; expected an integer/);
  });
});

describe('a large prefetch on a slow server', () => {
  const PREFETCHED = 1_000;

  @Injectable()
  class SlowWorker {
    readonly started: Message[] = [];
    gate = new Gate();

    @Consumes('work', { prefetch: 2 * PREFETCHED, visibility: '12s' })
    async run(message: Message): Promise<void> {
      this.started.push(message);
      await this.gate.opened;
    }

    next(): void {
      this.gate.open();
      this.gate = new Gate();
    }
  }

  let finish: (() => Promise<void>) | undefined;
  afterEach(async () => {
    jest.restoreAllMocks();
    await finish?.();
  });

  /** Starts a consumer with a running handler and a full buffer. Renewals then take this long per message. */
  async function startSlow(msPerMessage: number) {
    const { app, clock } = await guardedApp({ imports: [QueueModule.forRoot()], providers: [SlowWorker] });
    const [queues, worker] = [app.get(QueueService), app.get(SlowWorker)];
    await queues.pushAll(
      'work',
      Array.from({ length: PREFETCHED + 20 }, (_, data) => ({ data })),
    );
    await clock.settle();
    while ((await queues.inspect('work')).inFlight < PREFETCHED) {
      worker.next();
      await clock.settle();
    }
    const { renew } = MemoryQueueStore.prototype;
    const spy = jest.spyOn(MemoryQueueStore.prototype, 'renew');
    spy.mockImplementation(async function (this: MemoryQueueStore, deliveries) {
      await sleep(clock, deliveries.length * msPerMessage);
      return renew.call(this, deliveries);
    });
    finish = async (): Promise<void> => {
      const closed = app.close();
      await clock.settle();
      worker.next();
      // Ends the slow renewals that are still in flight.
      await clock.advance(30_000);
      await closed;
    };
    return { app, queues, clock, worker };
  }

  it('does not cost the running handler its message, even if the others cannot be renewed in time', async () => {
    const { clock, worker } = await startSlow(20);
    const running = worker.started.at(-1);
    await clock.advance(60_000);
    expect(running?.signal.aborted).toBe(false);
  });

  it('does not cost a handler that starts during the renewal of the others its message', async () => {
    const { clock, worker } = await startSlow(20);
    await clock.advance(5_000);
    const before = worker.started.length;
    worker.next();
    await clock.advance(60_000);
    expect(worker.started.slice(before).map(({ signal }) => signal.aborted)).toEqual([false]);
  });

  it('starts no handler on a message that is about to be lost', async () => {
    const { clock, worker } = await startSlow(20);
    await clock.advance(11_870);
    const before = worker.started.length;
    worker.next();
    await clock.advance(5_000);
    expect(worker.started.slice(before).map(({ signal }) => signal.aborted)).toEqual([false]);
  });

  it('keeps the others if their renewal takes longer than callTimeout, and does not repeat it', async () => {
    const { queues, clock } = await startSlow(2);
    const { held } = queues;
    await clock.advance(40_000);
    expect(queues.held).toBe(held);
    const { calls } = jest.mocked(MemoryQueueStore.prototype.renew).mock;
    expect(calls.filter(([deliveries]) => deliveries.length > 1).length).toBeLessThanOrEqual(10);
  });

  it('sends the result of the running handler ahead of the messages that it returns', async () => {
    const { app, clock, worker } = await startSlow(0);
    const { receive } = MemoryQueueStore.prototype;
    const spy = jest.spyOn(MemoryQueueStore.prototype, 'receive');
    spy.mockImplementation(async function (this: MemoryQueueStore, ...args) {
      await sleep(clock, 200);
      return receive.apply(this, args);
    });
    finish = undefined;
    const closed = app.close();
    await clock.settle();
    worker.next();
    await clock.advance(2_000);
    await closed;
    const firstActions = spy.mock.calls.map(([, , { settlements }]) => settlements[0]?.action);
    expect(firstActions.slice(0, 3)).toEqual(['return', 'ack', 'return']);
  });
});
