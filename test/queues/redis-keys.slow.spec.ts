import { afterAll, beforeEach, describe, expect, it } from '@jest/globals';
import { redis } from 'nestjs-interlock/redis';
import { createQueueStore, type QueueLink } from '../../lib/queues/queue-runtime.js';
import { BackendFixture } from '../support/backends/backend-fixture.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { Peer } from './store-suite.js';

const DAY_MS = 86_400_000;

const server = await RedisServer.start();
const trial = new BackendFixture();
const { backend } = await trial.start(redis(server.url));
const ignore = (): void => undefined;
const listener = { wake: ignore, wakeAll: ignore, deliver: ignore };
const store = createQueueStore(backend.link!() as QueueLink, 'test', listener);
const newPeer = (): Peer => Object.assign(new Peer('q'), { store });

beforeEach(async () => void (await server.call('FLUSHALL')));
afterAll(async () => {
  await trial.stopAll();
  await server.stop();
});

/** Acknowledges everything deliverable. Each receive has a new sender, so it does the once-per-second work. */
async function drain(): Promise<string[]> {
  const seen: string[] = [];
  for (let misses = 0; misses < 3;) {
    const delivery = await newPeer().take();
    if (!delivery) misses++;
    else if (await newPeer().end(delivery)) seen.push(delivery.data);
  }
  return seen;
}

async function keysWithoutTtl(): Promise<string[]> {
  const names = (await server.call('KEYS', '*')) as string[];
  const ttls = await Promise.all(names.map((name) => server.call('PTTL', name)));
  return names.filter((_, at) => ttls[at] === -1);
}

describe.each(['', ':messages', ':states', ':ready', ':heads', ':line:k'])('with queue%s evicted', (part) => {
  beforeEach(async () => {
    const peer = newPeer();
    for (const data of ['1', '2', '3']) await peer.push(data, { key: 'k' });
    expect(await server.call('DEL', `{test:q}:queue${part}`)).toBe(1);
  });

  it('delivers the surviving messages, and later ones of their key', async () => {
    expect((await drain()).sort()).toEqual(part === ':messages' ? [] : ['1', '2', '3']);
    await newPeer().push('4', { key: 'k' });
    expect(await drain()).toEqual(['4']);
  });

  it('is empty and usable after a purge', async () => {
    await store.purge('q', 100);
    await newPeer().push('4', { key: 'k' });
    expect(await drain()).toEqual(['4']);
  });
});

it('does not deliver a delayed message early when its index is evicted', async () => {
  await newPeer().push('1', { delayMs: 600_000, priority: -1 });
  await server.call('DEL', '{test:q}:queue:delayed');
  expect(await drain()).toEqual([]);
  expect(await store.count('q')).toMatchObject({ waiting: 0, delayed: 1 });
});

it('lets the keys of a queue expire unless it has messages or is paused', async () => {
  const peer = newPeer();
  await peer.push('1', { key: 'k' });
  await peer.end(await peer.take(), 'bury');
  expect(await keysWithoutTtl()).toEqual([]);
  await peer.push('2');
  expect(await keysWithoutTtl()).toContain('{test:q}:queue');
  await store.redrive(peer.rules(), 10);
  expect(await drain()).toEqual(['2', '1']);
  expect(await keysWithoutTtl()).toEqual([]);
  await store.pause('q', true);
  await peer.take();
  expect(await keysWithoutTtl()).toEqual(['{test:q}:queue']);
  await store.pause('q', false);
  expect(await keysWithoutTtl()).toEqual([]);
});

describe('the keys of dead letters', () => {
  const keys = [':messages', ':states', ':ready', ''].map((part) => `{test:q}:dead${part}`);
  const daysLeft = (): Promise<number[]> =>
    Promise.all(keys.map(async (key) => Math.round(Number(await server.call('PTTL', key)) / DAY_MS)));

  async function deadLetter(): Promise<void> {
    const peer = newPeer();
    await peer.push('1');
    const { id, fence } = (await peer.take())!;
    const settlements = [{ action: 'bury', id, fence, delayMs: 0, reason: '' } as const];
    await peer.serve({ settlements }, { keepDeadMs: 14 * DAY_MS });
  }

  /** As if nothing had used the queue for two weeks. */
  async function age(): Promise<void> {
    for (const key of keys) await server.call('PEXPIRE', key, DAY_MS);
  }

  beforeEach(deadLetter);

  it('expire a day after the retention of the last letter', async () => {
    expect(await daysLeft()).toEqual([15, 15, 15, 15]);
    await age();
    await deadLetter();
    expect(await daysLeft()).toEqual([15, 15, 15, 15]);
  });

  it('outlast the delay of a message that is pushed to the dead-letter queue', async () => {
    await Object.assign(new Peer('q:dead'), { store }).push('2', { delayMs: 20 * DAY_MS });
    expect(await daysLeft()).toEqual([35, 35, 35, 35]);
  });

  it('outlast the retention of a message that is pushed to the dead-letter queue', async () => {
    await age();
    await Object.assign(new Peer('q:dead'), { store }).push('2');
    expect((await daysLeft()).slice(0, 3)).toEqual([15, 15, 15]);
    expect(await store.count('q')).toMatchObject({ dead: 2 });
  });
});
