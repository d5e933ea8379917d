import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { guardedApp } from '../support/apps/guarded-app.js';

@Injectable()
class Worker {
  isDown = true;
  attempts = 0;

  @Consumes('mail')
  send(): void {
    this.attempts++;
    if (this.isDown) throw new Error('The mail server is down.');
  }

  @Consumes('own', { backoff: '10m' })
  sendLater(): void {
    this.send();
  }

  @Consumes('nacked', { backoff: '10m' })
  async nack(message: Message): Promise<void> {
    await message.nack();
  }
}

async function start(settings: Parameters<typeof QueueModule.forRoot>[0] = {}) {
  const { app, clock } = await guardedApp({ imports: [QueueModule.forRoot(settings)], providers: [Worker] });
  const queues = app.get(QueueService);
  const delayOf = async (queue: string) => (await queues.listDelayed(queue)).messages[0]?.dueInMs;
  return { clock, queues, delayOf, worker: app.get(Worker) };
}

function expectJittered(delayMs: number | undefined, maxMs: number): void {
  expect(delayMs).toBeGreaterThanOrEqual(maxMs / 2 - 10);
  expect(delayMs).toBeLessThanOrEqual(maxMs);
}

it("a message outlasts three minutes of a dependency's downtime", async () => {
  const { clock, queues, worker } = await start();
  await queues.push('mail', 1);
  await clock.advance(180_000);
  worker.isDown = false;
  await clock.advance(300_000);
  expect(await queues.inspect('mail')).toMatchObject({ dead: 0, delayed: 0, waiting: 0, inFlight: 0 });
});

it.each([
  ['the default', 'mail', {}, 30_000],
  ['the default for an unset option', 'mail', { queues: { mail: { backoff: undefined } } }, 30_000],
  ["the module's backoff", 'mail', { backoff: '5s' }, 5_000],
  ["the queue's backoff", 'mail', { backoff: '5s', queues: { mail: { backoff: '2m' } } }, 120_000],
  ["the consumer's backoff", 'own', { backoff: '5s' }, 600_000],
  ["the consumer's backoff if it calls nack", 'nacked', {}, 600_000],
] as const)('a failed message waits for %s', async (_, queue, settings, maxMs) => {
  const { clock, queues, delayOf } = await start(settings);
  await queues.push(queue, 1);
  await clock.advance(10);
  expectJittered(await delayOf(queue), maxMs);
});

it('the delay of nack doubles with each delivery, up to an hour', async () => {
  const { clock, queues, delayOf } = await start({ backoff: '20m' });
  await queues.push('manual', 1);
  for (const maxMs of [1_200_000, 2_400_000, 3_600_000, 3_600_000]) {
    await (await queues.take('manual'))!.nack();
    expectJittered(await delayOf('manual'), maxMs);
    await clock.advance(maxMs);
  }
});

it('nack waits for the default backoff, and returns a message at once with a delay of 0', async () => {
  const { queues, delayOf } = await start({ queues: { slow: { backoff: '1m' } } });
  await queues.push('manual', 1);
  await (await queues.take('manual'))!.nack();
  expectJittered(await delayOf('manual'), 30_000);
  await queues.push('slow', 1);
  await (await queues.take('slow'))!.nack({ delay: 0 });
  expect(await queues.inspect('slow')).toMatchObject({ waiting: 1 });
});

it('a backoff of 0 redelivers at once', async () => {
  const { clock, queues, worker } = await start({ backoff: 0 });
  await queues.push('mail', 1);
  await clock.advance(10);
  expect(worker.attempts).toBe(5);
});

it('an invalid backoff is refused with its name', () => {
  expect(() => QueueModule.forRoot({ queues: { mail: { backoff: '2d' } } })).toThrow(/backoff/);
  expect(() => {
    class Invalid {
      @Consumes('mail', { backoff: -1 })
      send(): void {}
    }
    return Invalid;
  }).toThrow(/backoff/);
});
