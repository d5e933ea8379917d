import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import { RedisServer } from '../servers/redis-server.js';
import { until, untilReady } from '../until.js';

export type { Client } from './backend-fixture.js';
export { until } from '../until.js';

/** One Redis server, its backends, and an admin client to inspect its keys. */
export class RedisFixture extends BackendFixture {
  private constructor(
    readonly server: RedisServer,
    readonly admin: Redis,
  ) {
    super();
  }

  static async open(...settings: string[]): Promise<RedisFixture> {
    return RedisFixture.over(await RedisServer.start(...settings));
  }

  /** Takes ownership of a running server. */
  static async over(server: RedisServer): Promise<RedisFixture> {
    const admin = new Redis({ port: server.port, retryStrategy: () => 50, maxRetriesPerRequest: null });
    admin.on('error', () => undefined);
    return new RedisFixture(server, admin);
  }

  connect(backend: LockBackend = redis(this.server.url)): Promise<Client> {
    return this.start(backend);
  }

  /** All keys on the server, excluding fencing tokens and tombstones. */
  async names(): Promise<string[]> {
    const names = await this.admin.keys('*');
    return names.filter((name) => !name.endsWith(':fence') && !name.includes(':gone:')).sort();
  }

  /** Asserts that every key has an expiry. */
  async checkExpiries(): Promise<void> {
    for (const name of await this.admin.keys('*')) {
      assert.notEqual(await this.admin.pttl(name), -1, `${name} expires some time`);
    }
  }

  /** Empties the server for the next test. */
  async clear(): Promise<void> {
    await this.checkExpiries();
    await this.stopAll();
    await this.admin.flushall();
  }

  async close(): Promise<void> {
    await this.stopAll();
    this.admin.disconnect();
    await this.server.stop();
  }

  /** How many scripts the server has run since the last `CONFIG RESETSTAT`. */
  async scriptCalls(): Promise<number> {
    const stats = await this.admin.info('commandstats');
    return Number(/cmdstat_evalsha:calls=(\d+)/.exec(stats)?.[1] ?? 0);
  }
}

export async function granted(backend: LockBackend, claim: Claim): Promise<Grant> {
  const answer = await backend.claim(claim);
  assert(isGrant(answer), 'it is granted');
  return answer;
}

/** On Redis and the SQL servers, a queue entry expires after this long without a heartbeat. */
export const ENTRY_TTL_MS = 1_000;
const claimTimes = new WeakMap<PendingClaim, number>();

export async function busy(backend: LockBackend, claim: Claim): Promise<PendingClaim> {
  const sentAtMs = performance.now();
  const answer = await backend.claim(claim);
  assert(!isGrant(answer), 'it has to wait');
  claimTimes.set(answer, sentAtMs);
  return answer;
}

interface HintCounter {
  hints: number;
  readonly queuedAtMs: number;
}

/** Counts wake-up notifications. */
export function listenTo(place: PendingClaim): HintCounter {
  const counter = { hints: 0, queuedAtMs: claimTimes.get(place) ?? performance.now() };
  place.onHint(() => void counter.hints++);
  return counter;
}

/**
 * Waits until the preceding release has woken a waiter that sends no heartbeats, and returns its count of notifications.
 * If the machine has stalled, the waiter may have expired before the release, so only then may CI retry the timeout.
 */
export async function untilWoken(counter: HintCounter, limitMs?: number): Promise<number> {
  if (performance.now() - counter.queuedAtMs < ENTRY_TTL_MS)
    await until(() => counter.hints > 0, 'the hint', limitMs);
  else await untilReady(() => counter.hints > 0, 'the hint for a waiter that may have expired', limitMs);
  return counter.hints;
}

/** Waits as the core does: retries on each notification and poll. */
export async function waitFor(backend: LockBackend, claim: Claim): Promise<Grant> {
  let answer = await backend.claim(claim);
  while (!isGrant(answer)) {
    await hintOrPoll(answer, backend.traits.pollMs);
    answer = await answer.retry();
  }
  return answer;
}

function hintOrPoll(place: PendingClaim, pollMs: number): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, Math.min(pollMs, (place.busy.expiresInMs ?? pollMs) + 1));
    place.onHint(() => {
      clearTimeout(timer);
      resolve();
    });
  });
}

/** Returns the BackendError with which a call rejects. */
export async function failureOf(call: Promise<unknown>): Promise<{ message: string; certainty: unknown }> {
  const failure: unknown = await call.then(
    () => assert.fail('it is rejected'),
    (error: unknown) => error,
  );
  assert(failure instanceof Error);
  assert.equal(failure.name, 'BackendError', String(failure));
  return { message: failure.message, certainty: 'certainty' in failure ? failure.certainty : undefined };
}
