import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Socket } from 'node:net';
import { Redis } from 'ioredis';
import { redis } from '../../../lib/backends/redis/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { contendedBatch } from '../../support/backends/batches.js';
import { granted, RedisFixture } from '../../support/backends/redis-fixture.js';

describe('the commands of one turn of the event loop', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(async () => {
    jest.restoreAllMocks();
    await fixture.clear();
  });
  afterAll(() => fixture.close());

  /** Returns a function that tells whether the socket of the last write holds back data. */
  function watchWrites(): () => boolean {
    const write = jest.spyOn(Socket.prototype, 'write');
    return () => (write.mock.contexts.at(-1) as Socket).writableCorked > 0;
  }

  /** Sends four claims, and lets the tick end without a turn of the event loop. */
  async function sendClaims(backend: LockBackend): Promise<Promise<unknown>[]> {
    const { key } = fixture.claim();
    const claims = [1, 2, 3, 4].map((n) => granted(backend, fixture.claim({ key: `${key}-${n}` })));
    await new Promise((resolve) => {
      process.nextTick(resolve);
    });
    return claims;
  }

  it('share a write while an earlier command awaits its response', async () => {
    const { backend } = await fixture.connect();
    const isHeldBack = watchWrites();
    const claims = await sendClaims(backend);
    expect(isHeldBack()).toBe(true);
    await Promise.all(claims);
    expect(isHeldBack()).toBe(false);
  });

  it('do not delay a lone command', async () => {
    const { backend } = await fixture.connect();
    const isHeldBack = watchWrites();
    const releasing = backend.release(await granted(backend, fixture.claim()));
    expect(isHeldBack()).toBe(false);
    expect(await releasing).toBe('released');
  });

  it('do not delay a renewal', async () => {
    const { backend } = await fixture.connect();
    const grant = await granted(backend, fixture.claim());
    const isHeldBack = watchWrites();
    const claims = await sendClaims(backend);
    const renewing = backend.renew([grant]);
    expect(isHeldBack()).toBe(false);
    await Promise.all([renewing, ...claims]);
  });

  it('do not delay a batch for one key', async () => {
    const { backend } = await fixture.connect();
    const isHeldBack = watchWrites();
    const claims = await sendClaims(backend);
    const batch = contendedBatch(backend, [fixture.claim({ mode: 'shared' })], 'tryKeyBatch');
    expect(isHeldBack()).toBe(false);
    await Promise.all([batch, ...claims]);
  });

  it('do not delay a user-supplied client beyond their tick', async () => {
    const client = new Redis({ port: fixture.server.port });
    try {
      const { backend } = await fixture.connect(redis(client));
      const claims = await sendClaims(backend);
      expect(client.stream.writableCorked).toBe(0);
      await Promise.all(claims);
      await backend.stop();
    } finally {
      client.disconnect();
    }
  });
});
