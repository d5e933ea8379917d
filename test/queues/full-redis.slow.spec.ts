import { afterAll, expect, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { createQueueStore, type QueueLink } from '../../lib/queues/queue-runtime.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { Peer } from './store-suite.js';

const server = await RedisServer.start();
const trial = new BackendFixture();
afterAll(async () => {
  await trial.stopAll();
  await server.stop();
});

it('drains a queue on a Redis at maxmemory, and refuses pushes', async () => {
  const { backend } = await trial.start(redis(server.url));
  const ignore = (): void => undefined;
  const peer = new Peer('full');
  const store = (peer.store = createQueueStore(backend.link!() as QueueLink, 'test', {
    wake: ignore,
    wakeAll: ignore,
    deliver: ignore,
  }));
  for (const data of ['1', '2']) await peer.push(data, { key: 'k' });
  await server.call('CONFIG', 'SET', 'maxmemory', '1');

  await expect(peer.push('3')).rejects.toThrow('OOM');
  await expect(peer.push('3', { key: 'k', delayMs: 1 })).rejects.toThrow('OOM');
  const mark = peer.mark();
  const { taken } = await peer.serve({ take: 1 }, {}, mark);
  expect(await peer.keep(taken[0]!, 60_000)).toBe('renewed');
  expect(await peer.serve({ take: 1 }, {}, mark)).toMatchObject({ taken });
  await store.pause('full', true);
  expect(await peer.take()).toBeUndefined();
  await store.pause('full', false);
  expect(await peer.end(taken[0], 'nack')).toBe(true);
  expect(await peer.end(await peer.take(), 'bury')).toBe(true);
  expect(await store.retryDead(peer.rules(), taken[0]!.id)).toBe('retried');
  for (let left = 2; left > 0; left--) expect(await peer.end(await peer.take())).toBe(true);
  expect(await store.count('full')).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 });
});
