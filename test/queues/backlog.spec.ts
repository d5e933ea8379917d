import { expect, it, jest } from '@jest/globals';
import { PendingReceive } from '../../lib/queues/receive/pending-receive.js';
import { MemoryQueueStore } from '../../lib/queues/stores/memory/memory-queue-store.js';
import { HandlerApps } from '../support/apps/handler-app.js';

const apps = new HandlerApps();
const ROUND_TRIP_MS = 100;

/**
 * Delays each receive by a round trip. The first `backlog` ones end at their work limit, as when a server clears expired
 * messages.
 */
function distantServer(backlog: number) {
  const receive = Reflect.get(MemoryQueueStore.prototype, 'receive');
  const spy = jest.spyOn(MemoryQueueStore.prototype, 'receive');
  const delayed: MemoryQueueStore['receive'] = async function (this: MemoryQueueStore, id, queue, request) {
    await apps.sleep(ROUND_TRIP_MS);
    if (backlog-- <= 0) return receive.call(this, id, queue, request);
    return { ...(await receive.call(this, id, queue, { ...request, take: 0 })), more: true };
  };
  return spy.mockImplementation(delayed);
}

it('takes the message behind a backlog that the server needs long to clear', async () => {
  const { queues } = await apps.start();
  await queues.push('q', 'fresh');
  distantServer(100);
  expect(await apps.finish(queues.take('q'))).toMatchObject({ data: 'fresh' });
});

it.each([100, 3_000])('ends a wait of %d ms behind a backlog without a message', async (wait) => {
  const { queues } = await apps.start();
  distantServer(Infinity);
  expect(await apps.finish(queues.take('q', { wait }))).toBeNull();
});

it('reports a server that stops responding while it clears a backlog', async () => {
  const { queues } = await apps.start();
  const server = distantServer(Infinity);
  const taken = queues.take('q');
  void apps.sleep(5_000).then(() => server.mockReturnValue(Promise.withResolvers<never>().promise));
  await expect(apps.finish(taken)).rejects.toMatchObject({ name: 'LockUnavailableError' });
});

it('reports a server that stops responding after a response to an earlier take', async () => {
  const { queues } = await apps.start();
  await queues.pushAll('q', [{ data: 1 }, { data: 2 }]);
  const server = distantServer(0);
  const earlier = queues.take('q');
  await apps.clock.advance(ROUND_TRIP_MS / 2);
  server.mockReturnValue(Promise.withResolvers<never>().promise);
  const later = queues.take('q', { wait: 500 });
  await expect(apps.finish(later)).rejects.toMatchObject({ name: 'LockUnavailableError' });
  expect(await earlier).toMatchObject({ data: 1 });
});

it('ends a take behind a backlog when the application shuts down', async () => {
  const { queues } = await apps.start();
  distantServer(Infinity);
  const taken = queues.take('q');
  void apps.sleep(5_000).then(() => queues.beforeApplicationShutdown());
  await expect(apps.finish(taken)).rejects.toThrow('the application is shutting down');
});

it('never reports a queue as empty to takes that it could not serve in time', async () => {
  const { queues } = await apps.start();
  const messages = Array.from({ length: 40 }, (_, data) => ({ data }));
  await queues.pushAll('q', messages);
  distantServer(0);
  // takes with different visibility timeouts do not share a request
  const takes = messages.map(({ data }) => queues.take('q', { wait: 100, visibility: 60_000 + data }));
  const results = await apps.finish(Promise.allSettled(takes));
  expect(results).not.toContainEqual({ status: 'fulfilled', value: null });
});

it('serves waiting takes in order of arrival, whatever their visibility timeouts', async () => {
  const { queues } = await apps.start();
  const takes = [60_000, 90_000, 60_000, 90_000].map((visibility) =>
    queues.take('q', { visibility, wait: '1m' }),
  );
  for (const data of takes.keys()) {
    await apps.clock.settle();
    await queues.push('q', data);
  }
  expect((await apps.finish(Promise.all(takes))).map((message) => message?.data)).toEqual([0, 1, 2, 3]);
});

it('does no more work for a message when ten times as many takes wait', async () => {
  const { queues } = await apps.start();
  const visits = jest.spyOn(PendingReceive.prototype, 'acceptsDirectDelivery', 'get');
  async function visitsWith(waiters: number): Promise<number> {
    const queue = `q${waiters}`;
    const stop = new AbortController();
    const takes = Array.from({ length: waiters }, () =>
      queues.take(queue, { wait: '1m', signal: stop.signal }),
    );
    await apps.clock.settle();
    visits.mockClear();
    await queues.push(queue, 1);
    await apps.clock.settle();
    const count = visits.mock.calls.length;
    stop.abort();
    await Promise.allSettled(takes);
    return count;
  }
  expect(await visitsWith(2_000)).toBe(await visitsWith(200));
});
