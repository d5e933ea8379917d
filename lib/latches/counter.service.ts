/** The public API of counters and unique ids. */
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { pause } from '../common/time/timeouts.js';
import { StaleFenceError } from '../core/lease/fence-guard.js';
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import type { LaneRoute } from '../core/backend-calls/request-lane.js';
import { AliasFor } from '../nest/tokens/class-tokens.js';
import type { LockService } from '../locks/lock.service.js';
import { LockConfigurationError, LockUnavailableError, quote, show } from '../common/errors/errors.js';
import { latchRuntimeOf, type LatchRuntime } from './latch-runtime.js';
import { counterServiceToken } from './latch.tokens.js';
import { checkInteger } from './options.js';

/** A range of unique ids, from `first` to `last` inclusive. */
export interface IdBlock {
  readonly first: bigint;
  readonly last: bigint;
}

/** Options of `CounterService.add`. */
export interface AddOptions {
  /**
   * The fencing token of the lease that protects this update. Updates from a stale holder are rejected once a
   * newer holder has added to the counter.
   */
  readonly fence?: bigint;
}

const ADD_OPTIONS = optionNames<AddOptions>({ fence: true });
/** Ids may run this far ahead of the clock; see `stores/redis/reserve.lua`. */
const MAX_BLOCK = 10_000;
const MAX_ATTEMPTS = 100;
const MAX_INT64 = 2n ** 63n - 1n;

/**
 * Unique ids and distributed counters, stored on the lock server and shared by all instances.
 *
 * On MongoDB, ZooKeeper and etcd, processes that update the same counter or id sequence take turns, which can delay
 * a call by up to 250 ms. That delay does not apply to `add` on MongoDB.
 */
@AliasFor(counterServiceToken())
@Injectable()
export class CounterService implements OnModuleInit, OnApplicationShutdown {
  private readonly runtime: LatchRuntime;

  /** @internal */
  constructor(locks: LockService) {
    this.runtime = latchRuntimeOf(locks);
  }

  /** @throws LockConfigurationError if the lock backend does not support counters */
  async onModuleInit(): Promise<void> {
    await this.runtime.prepare();
  }

  onApplicationShutdown(): void {
    this.runtime.close();
  }

  /**
   * Returns a unique id greater than all earlier ones. Ids derive from the server's time in µs, so there are
   * gaps. They stay below 2^53 until the year 2255, so `Number(id)` is exact. Each name can supply up to a million
   * ids per second.
   *
   * @throws LockUnavailableError if the server does not respond; this only leaves a gap
   */
  async next(name: string): Promise<bigint> {
    const { first } = await this.reserve(name, 1);
    return first;
  }

  /**
   * Reserves a block of up to 10,000 ids for the caller to assign.
   *
   * @throws LockUnavailableError if the server does not respond; this only leaves a gap
   */
  async reserve(name: string, count: number): Promise<IdBlock> {
    const { runtime } = this;
    const key = runtime.keyOf('counter', name);
    checkInteger('count', count, 1, MAX_BLOCK);
    const what = `reserve ids of ${quote(name)}`;
    for (let tries = 0; tries < MAX_ATTEMPTS; tries++) {
      const reserved = await runtime.request(what, (store) => store.reserve(key, count), routeOf(key));
      if ('first' in reserved) return { first: reserved.first, last: reserved.first + BigInt(count - 1) };
      await pause(runtime.clock, Math.ceil(reserved.waitMs));
    }
    throw new LockUnavailableError(
      `Could not ${what}: demand exceeds a million ids per second. Use a separate name for each purpose.`,
      { key: name },
    );
  }

  /**
   * Adds to a counter. Counters start at 0 and may be negative. The request is never retried automatically.
   *
   * @returns the new value
   * @throws LockUnavailableError if the server does not respond; the outcome is unknown, so check it with `get`
   * @throws StaleFenceError if the counter has seen a newer fencing token
   */
  async add(name: string, by: bigint | number = 1, options: AddOptions = {}): Promise<bigint> {
    assertKnownKeys('option of add', options, ADD_OPTIONS);
    const { runtime } = this;
    const key = runtime.keyOf('counter', name);
    const amount = checkInt64(by);
    const { fence } = options;
    // an explicit undefined comes from a lock that is not held
    if ('fence' in options && (typeof fence !== 'bigint' || fence < 0n))
      throw new LockConfigurationError(
        `fence is ${show(fence)}; expected the lease's fencing token (lease.fence), a bigint.`,
      );
    const id = runtime.nextId();
    const what = `add to the counter ${quote(name)}`;
    const token = fence === undefined ? '' : String(fence);
    const result = await runtime.request(what, (store) => store.add(key, id, amount, token), routeOf(key));
    if ('value' in result) return result.value;
    throw new StaleFenceError(name, fence ?? 0n, result.refused);
  }

  /** Returns the counter's value, or 0 if it does not exist. */
  async get(name: string): Promise<bigint> {
    const key = this.runtime.keyOf('counter', name);
    return this.runtime.request(`read the counter ${quote(name)}`, (store) => store.value(key), routeOf(key));
  }

  /**
   * Deletes a counter and its fencing token. Counters never expire by themselves.
   *
   * @returns false if the counter did not exist
   */
  async remove(name: string): Promise<boolean> {
    const key = this.runtime.keyOf('counter', name);
    const what = `remove the counter ${quote(name)}`;
    // A delayed request would erase later additions.
    return this.runtime.withDeadlines((ask) =>
      this.runtime.request(what, (store, notAfterMs) => store.remove(key, notAfterMs), routeOf(key), ask),
    );
  }
}

function checkInt64(by: unknown): bigint {
  if (typeof by === 'number' && Number.isSafeInteger(by)) return BigInt(by);
  if (typeof by === 'bigint' && by <= MAX_INT64 && by >= -MAX_INT64) return by;
  throw new LockConfigurationError(`by is ${show(by)}; expected a 64-bit integer (default 1).`);
}

function routeOf(key: string): LaneRoute {
  return { lane: 'counters', key };
}
