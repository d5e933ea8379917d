import { expect, it, jest } from '@jest/globals';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { BackendError } from '../../lib/spi/backend-error.js';
import { HandlerApps } from '../support/apps/handler-app.js';

const apps = new HandlerApps();

/** The server executes receives, but their responses are lost. */
function loseResponses() {
  const receive = Reflect.get(MemoryQueueStore.prototype, 'receive');
  const spy = jest.spyOn(MemoryQueueStore.prototype, 'receive');
  const lose: MemoryQueueStore['receive'] = async function (this: MemoryQueueStore, ...args) {
    await receive.apply(this, args);
    throw new BackendError('no response', 'unknown');
  };
  return spy.mockImplementation(lose);
}

it('delivers the messages that a receive without a response took, as first deliveries', async () => {
  const { queues } = await apps.start([], { queues: { maxDeliveries: 1 } });
  await queues.pushAll('q', [{ data: 1 }, { data: 2 }, { data: 3 }]);
  const stall = loseResponses();
  const taken = queues.takeMany('q', { max: 2, wait: '20s' });
  await apps.clock.advance(10_000);
  stall.mockRestore();
  expect(await apps.finish(taken)).toMatchObject([
    { data: 1, deliveries: 1 },
    { data: 2, deliveries: 1 },
  ]);
});

it('returns the message of a failed take for other instances', async () => {
  const { queues } = await apps.start([], { queues: { maxDeliveries: 1 } });
  await queues.push('q', 1);
  const stall = loseResponses();
  await expect(apps.finish(queues.take('q', { wait: 0 }))).rejects.toThrow();
  expect(await queues.inspect('q')).toMatchObject({ inFlight: 1 });
  stall.mockRestore();
  await apps.clock.advance(3_000);
  expect(await queues.inspect('q')).toMatchObject({ waiting: 1, inFlight: 0 });
});
