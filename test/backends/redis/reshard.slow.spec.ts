import { afterAll, expect, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { RedisLatchStore } from '../../../lib/latches/stores/redis/redis-latch-store.js';
import { TopicEmitter } from '../../../lib/latches/topic-emitter.js';
import { RedisQueueStore } from '../../../lib/queues/stores/redis/redis-queue-store.js';
import { RedisJobLogStore } from '../../../lib/jobs/records/stores/redis/redis-job-log-store.js';
import { RedisScheduleStore } from '../../../lib/jobs/stored/stores/redis/redis-schedule-store.js';
import { RedisSignalStore } from '../../../lib/signals/stores/redis/redis-signal-store.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import type { RedisLink } from '../../../lib/spi/server-link.js';
import { Peer } from '../../queues/store-suite.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';

const cluster = await RedisClusterTopology.start();
await cluster.setAutomaticFailover(false);
const fixture = new BackendFixture();
const { backend } = await fixture.start(redis({ cluster: cluster.nodes, retryDelayOnTryAgain: 1 }));
const link = backend.link!() as RedisLink;
const ignore = (): void => undefined;
afterAll(async () => {
  await fixture.stopAll();
  await cluster.stop();
});

let calls = 0;
const id = (): string => `id${++calls}`;
const signals = new RedisSignalStore(link, 'signals', systemClock, { receive: ignore, missed: ignore });
const latches = new RedisLatchStore(link, new TopicEmitter());
const peer = new Peer('q');
peer.store = new RedisQueueStore(link, 'queue', { wake: ignore, wakeAll: ignore, deliver: ignore });

/** By hash tag, a request that writes the keys of a feature. */
const writes: Record<string, () => Promise<unknown>> = {
  signals: () => {
    const signal = { names: ['a', '*'], envelope: '{}', isUnicast: false, retainMs: 60_000 };
    return signals.publish({ id: id(), ackTimeoutMs: 1_000, ...signal });
  },
  counter: () => latches.add('counter', id(), 1n, ''),
  'queue:q': () => peer.push('1', { key: 'k' }),
  'trial:key': () => backend.claim(fixture.claim({ queue: true })),
  jobs: () => {
    const position = { log: 'job', generation: 0, length: 0 };
    return new RedisJobLogStore(link, 'jobs').exchange({ log: 'job', entry: id(), position }, []);
  },
  schedules: () => {
    const name = id();
    const row = { name, version: 'v', handler: 'h', state: 'scheduled', dueMs: 1, text: '{}' };
    return new RedisScheduleStore(link, 'schedules').write([{ name, expected: undefined, row }]);
  },
};

it.each(Object.entries(writes))('migrates the slot of {%s} key by key under traffic', async (tag, write) => {
  await write();
  await write();
  const slot = await cluster.slotOf(`{${tag}}`);
  const from = await cluster.primaryOf(slot);
  const move = await cluster.beginMove(
    slot,
    (await cluster.primaries()).find((one) => one !== from)!,
  );
  const remaining = async (): Promise<string[]> =>
    ((await from.call('CLUSTER', 'GETKEYSINSLOT', slot, 100)) as string[]).sort(
      (a, b) => a.length - b.length,
    );
  expect(await remaining()).not.toEqual([]);
  for (let names = await remaining(); names.length > 0; names = await remaining()) {
    await write().catch(ignore);
    // rejects with BUSYKEY if the write has created this key on the target
    await move.moveKeys(names.slice(0, 1));
  }
  await move.finish();
  await write();
});
