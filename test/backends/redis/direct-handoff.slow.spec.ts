import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { Claim, Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { lockName } from '../../../lib/backends/redis/operations/key-names.js';
import { QueueEntry } from '../../../lib/backends/shared/queue-entry.js';
import { handoffSuite } from '../../conformance/handoff-suite.js';
import { busy, granted, listenTo, RedisFixture, until } from '../../support/backends/redis-fixture.js';

/** Heartbeat timeout of a queue entry. */
const HEARTBEAT_TTL_MS = 1_000;

describe('on Redis', () => {
  handoffSuite(async () => {
    const fixture = await RedisFixture.open();
    return {
      fixture,
      make: (options = {}) => redis(fixture.server.url, options),
      close: () => fixture.close(),
    };
  });
});

describe('a release with a remote waiter at the queue head', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  it('does not hand off to a waiter whose heartbeat has expired', async () => {
    const { backend } = await fixture.connect();
    const holder = await granted(backend, fixture.claim());
    await busy(backend, fixture.claim({ queue: true }));
    const heartbeats = `${lockName(holder.claim.key)}:beat`;
    const [entry = ''] = await fixture.admin.zrange(heartbeats, '0', '0');
    await fixture.admin.zincrby(heartbeats, -60_000, entry);
    await backend.release(holder);
    expect((await backend.inspect(holder.claim.key))?.holders ?? []).toEqual([]);
  });

  it('does not hand off to an abandoned owner that is still queued', async () => {
    const { backend: here } = await fixture.connect();
    const holder = await granted(here, fixture.claim());
    const { key, owner } = fixture.claim();
    await busy(here, fixture.claim({ owner, queue: true }));
    await fixture.admin.set(`${lockName(key)}:gone:${owner}`, '', 'PX', 60_000);
    await here.release(holder);
    expect((await here.inspect(key))?.holders).toEqual([]);
  });
});

describe('a handoff message that arrives after its lease expired', () => {
  it('is ignored even if the waiter has queued again', async () => {
    const fixture = await RedisFixture.open();
    const client = new Redis({ port: fixture.server.port, protocol: 2 });
    const messages = subscriberSocketOf(client);
    try {
      const { backend: here } = await fixture.connect();
      const { backend: there } = await fixture.connect(redis(client));
      const holder = await granted(here, fixture.claim());
      const place = await busy(there, fixture.claim({ queue: true, ttlMs: HEARTBEAT_TTL_MS }));
      const listener = listenTo(place);
      await sleep(HEARTBEAT_TTL_MS - 100);
      messages().pause();
      await here.release(holder);
      expect((await here.inspect('trial:key'))?.holders).toHaveLength(1);
      await until(async () => (await here.inspect('trial:key')) === null, 'the end of the lease');
      const next = await granted(here, fixture.claim());
      expect(await place.retry()).toBe(place);
      messages().resume();
      await until(() => listener.hints > 0, 'the late message');
      expect(await place.retry()).toBe(place);
      expect(await here.inspect('trial:key')).toMatchObject({ holders: [{ fence: next.fence }] });
    } finally {
      await fixture.stopAll();
      client.disconnect();
      await fixture.close();
    }
  });
});

describe.each([2, 3] as const)('the reply to a release, with RESP%i', (protocol) => {
  let fixture: RedisFixture;
  let client: Redis;
  let here: LockBackend;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  beforeEach(async () => {
    client = new Redis({ port: fixture.server.port, protocol, ...resendOnce() });
    here = (await fixture.connect(redis(client))).backend;
  });
  afterEach(async () => {
    await fixture.clear();
    client.disconnect();
  });
  afterAll(() => fixture.close());

  /** Makes the client resend after the first NOSCRIPT. */
  function resendOnce(): { reconnectOnError: (error: Error) => false | 2 } {
    let again: false | 2 = 2;
    return {
      reconnectOnError: (error) => {
        if (!error.message.startsWith('NOSCRIPT')) return false;
        const now = again;
        again = false;
        return now;
      },
    };
  }

  function namesSent(): string[] {
    const names: string[] = [];
    const send = client.sendCommand.bind(client);
    client.sendCommand = (command, ...rest) => {
      names.push(command.name);
      return send(command, ...rest);
    };
    return names;
  }

  it('takes a single command', async () => {
    const grant = await granted(here, fixture.claim());
    const names = namesSent();
    expect(await here.release(grant)).toBe('released');
    expect(names).toEqual(['evalsha']);
  });

  it('arrives even if the client resends the script', async () => {
    const grant = await granted(here, fixture.claim());
    await fixture.admin.script('FLUSH');
    const names = namesSent();
    expect(await here.release(grant)).toBe('released');
    expect(names.at(-1)).toBe('eval');
    expect(await client.echo('in step')).toBe('in step');
  });
});

/** The socket of the connection that the backend opens for messages. */
function subscriberSocketOf(client: Redis): () => Redis['stream'] {
  const duplicate = client.duplicate.bind(client);
  let line: Redis | undefined;
  client.duplicate = (options) => (line = duplicate(options));
  return () => {
    if (!line) throw new Error('the backend opened no second connection');
    return line.stream;
  };
}

describe('a waiter that receives a handoff', () => {
  const claim: Claim = { key: 'k', owner: 'o', mode: 'exclusive', take: 1, of: 1, ttlMs: 1, queue: true };
  const grant: Grant = { claim, fence: 1n, sentAtMs: 0 };
  let place: QueueEntry;
  let heartbeatAtMs: number | undefined;
  beforeEach(() => {
    heartbeatAtMs = undefined;
    const backend = {
      ask: () => Promise.resolve(place),
      listen: () => undefined,
      takeOver: (_claim: Claim, _fence: bigint, sentAtMs: number) => {
        heartbeatAtMs = sentAtMs;
        return grant;
      },
    };
    place = new QueueEntry(backend, claim, {}, { sentAtMs: 3, aliveUntil: 1_000 });
  });

  it('starts the lease at the heartbeat that the message names', async () => {
    place.recordHeartbeat({ sentAtMs: 5, aliveUntil: 1_002 });
    place.notify({ fence: 1n, aliveUntil: 1_002 });
    expect(await place.retry()).toBe(grant);
    expect(heartbeatAtMs).toBe(5);
  });

  it('asks the server if that is not the last confirmed heartbeat', async () => {
    place.notify({ fence: 1n, aliveUntil: 1_000 });
    place.update({}, { sentAtMs: 5, aliveUntil: 1_002 });
    expect(await place.retry()).toBe(place);
    place.notify({ fence: 1n, aliveUntil: 1_004 });
    expect(await place.retry()).toBe(place);
    expect(heartbeatAtMs).toBeUndefined();
  });
});
