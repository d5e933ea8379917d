import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { guardedApp } from '../support/apps/guarded-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { Gate } from '../support/gate.js';

const log = recordLog();
const PROBLEM = /^Worker\.handle receives no messages of the queue orders .*Restart this instance.*timeout/;
const reports = (): string[] => log.error.filter((line) => PROBLEM.test(line));

/** Starts a consumer with two slots and three messages, whose handlers ignore their signals. */
async function start(options: Parameters<typeof Consumes>[1] = {}) {
  const gates = [new Gate(), new Gate(), new Gate()];
  const started: number[] = [];
  class Worker {
    @Consumes('orders', { concurrency: 2, ...options })
    async handle({ data }: Message<number>): Promise<void> {
      started.push(data);
      await gates[data]?.opened;
    }
  }
  const { app, clock } = await guardedApp({ imports: [QueueModule.forRoot()], providers: [Worker] });
  const queues = app.get(QueueService);
  const pushed = await queues.pushAll(
    'orders',
    gates.map((_, data) => ({ data })),
  );
  await clock.advance(100);
  return {
    started,
    reject: (...numbers: number[]) =>
      Promise.all(numbers.map((nth) => queues.reject('orders', pushed[nth]!.id))),
    finish: (nth: number) => gates[nth]?.open(),
    async healthAfter(ms: number) {
      await clock.advance(ms);
      return app.get(LockService).health();
    },
    async [Symbol.asyncDispose]() {
      for (const gate of gates) gate.open();
      await clock.advance(100);
    },
  };
}

it.each([{}, { prefetch: 5 }])(
  'is degraded while handlers of lost messages occupy all slots, with %j',
  async (options) => {
    await using consumer = await start(options);
    await consumer.reject(0, 1);
    expect(await consumer.healthAfter(9_000)).toMatchObject({ status: 'up' });
    expect(await consumer.healthAfter(2_000)).toMatchObject({
      status: 'degraded',
      error: expect.stringMatching(PROBLEM),
    });
    await consumer.healthAfter(30_000);
    expect([reports().length, consumer.started]).toEqual([1, [0, 1]]);

    consumer.finish(0);
    expect(await consumer.healthAfter(100)).toMatchObject({ status: 'up' });
    expect(consumer.started).toEqual([0, 1, 2]);

    await consumer.reject(2);
    expect(await consumer.healthAfter(11_000)).toMatchObject({ status: 'degraded' });
    expect(reports()).toHaveLength(2);
  },
);

it('reports nothing while one slot has a message that is still held', async () => {
  await using consumer = await start();
  await consumer.reject(0);
  expect([await consumer.healthAfter(60_000), reports()]).toMatchObject([{ status: 'up' }, []]);
});

it('reports nothing if a handler ends soon after its loss', async () => {
  await using consumer = await start();
  await consumer.reject(0, 1);
  await consumer.healthAfter(9_000);
  consumer.finish(1);
  expect([await consumer.healthAfter(60_000), reports()]).toMatchObject([{ status: 'up' }, []]);
});

it('reports nothing if a timeout frees the slots', async () => {
  await using consumer = await start({ timeout: '5s' });
  await consumer.reject(0, 1);
  expect([await consumer.healthAfter(11_000), reports()]).toMatchObject([{ status: 'up' }, []]);
  expect(consumer.started).toContain(2);
});
