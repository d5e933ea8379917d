/** The public API of countdown latches. */
import {
  Injectable,
  type BeforeApplicationShutdown,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { assertKnownKeys, readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import type { LaneRoute } from '../core/backend-calls/request-lane.js';
import { AliasFor } from '../nest/tokens/class-tokens.js';
import type { LockService } from '../locks/lock.service.js';
import { durationMs, type Duration } from '../common/input/duration.js';
import { LockConfigurationError, LockTimeoutError, quote, show } from '../common/errors/errors.js';
import { canonicalKey } from '../common/input/key.js';
import { latchRuntimeOf, type LatchRuntime } from './latch-runtime.js';
import { LatchNotOpenError } from './latch-errors.js';
import { latchServiceToken } from './latch.tokens.js';
import type { LatchState } from './latch-store.js';
import { StatePoller } from './state-poller.js';
import { checkInteger, type WaitOptions } from './options.js';

/** Options of `LatchService.open`. */
export interface LatchOptions {
  /**
   * The number of `countDown` calls that releases the waiters. 0 to 1,000,000; at most 10,000 on SQL backends, and
   * 1,000 on MongoDB, ZooKeeper and etcd.
   */
  readonly count: number;
  /**
   * The lifetime of the latch from now, whether or not it reaches 0. Afterwards the name can be reused. 1 s to
   * 30 days; default '12h'.
   */
  readonly ttl?: Duration;
}

/** Options for counting a latch down. */
export interface CountDownOptions {
  /**
   * Idempotency key, such as 'page-7': repeated calls with the same id count once. Use it for work that may run
   * twice, such as a queue handler.
   */
  readonly id?: string;
}

const OPEN_OPTIONS = optionNames<LatchOptions>({ count: true, ttl: true });
const WAIT_OPTIONS = optionNames<WaitOptions>({ timeout: true, signal: true });
const COUNT_DOWN_OPTIONS = optionNames<CountDownOptions>({ id: true });
const MAX_COUNT = 1_000_000;
const TTL = { minMs: 1_000, maxMs: 30 * 86_400_000 };
const DEFAULT_TTL_MS = 12 * 3_600_000;

/**
 * Distributed countdown latches: one caller opens a latch with a count, others count it down, and at 0 all
 * current and later waiters proceed. Latches are stored on the lock server and shared by all instances.
 */
@AliasFor(latchServiceToken())
@Injectable()
export class LatchService implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown {
  private readonly runtime: LatchRuntime;
  private readonly pollers = new Map<string, StatePoller<LatchState | undefined>>();

  /** @internal */
  constructor(locks: LockService) {
    this.runtime = latchRuntimeOf(locks);
  }

  /** @throws LockConfigurationError if the lock backend does not support latches */
  async onModuleInit(): Promise<void> {
    await this.runtime.prepare();
  }

  beforeApplicationShutdown(): void {
    this.runtime.cancelWaits();
  }

  onApplicationShutdown(): void {
    this.runtime.close();
  }

  /**
   * Opens (creates) a latch. Idempotent: opening it from several instances, or again after a crash, keeps its
   * progress.
   *
   * @returns false if the latch already existed
   * @throws LockConfigurationError if the existing latch has a different count
   */
  async open(name: string, options: LatchOptions): Promise<boolean> {
    options = readOptions('option of open', options, OPEN_OPTIONS);
    const key = this.runtime.keyOf('latch', name);
    const { maxCount } = await this.runtime.start();
    const count = checkInteger('count', options.count, 0, Math.min(MAX_COUNT, maxCount));
    const ttlMs = options.ttl === undefined ? DEFAULT_TTL_MS : durationMs('ttl', options.ttl, TTL);
    this.runtime.input.checkDurations('a latch', options);
    const id = this.runtime.nextId();
    const what = `open the latch ${quote(name)}`;
    const found = await this.runtime.requestWithRetry(
      what,
      (store) => store.openLatch(key, id, count, ttlMs),
      routeOf(key),
    );
    if (found.count === count) return found.isNew;
    throw new LockConfigurationError(
      `The latch ${quote(name)} is already open with a count of ${found.count}, not ${count}. Use a unique name for each latch, such as 'import-12'.`,
    );
  }

  /**
   * Decrements the latch's count.
   *
   * @returns the remaining count
   * @throws LatchNotOpenError if the latch was never opened or has expired
   */
  async countDown(name: string, options: CountDownOptions = {}): Promise<number> {
    assertKnownKeys('option of countDown', options, COUNT_DOWN_OPTIONS);
    const key = this.runtime.keyOf('latch', name);
    const part = options.id === undefined ? '' : partOf(options.id);
    this.runtime.input.checkName('id of countDown()', options.id);
    const id = this.runtime.nextId();
    const what = `count down the latch ${quote(name)}`;
    // A delayed request would count on a latch that is opened afterwards.
    const left = await this.runtime.withDeadlines((ask) =>
      this.runtime.requestWithRetry(
        what,
        (store, notAfterMs) => store.countDown(key, id, part, notAfterMs),
        routeOf(key),
        ask,
      ),
    );
    if (left === undefined) throw new LatchNotOpenError(name);
    return left;
  }

  /**
   * Resolves when the latch reaches 0, or immediately if it already has. Also waits for a latch that is not
   * open yet.
   *
   * @throws LockTimeoutError on timeout, stating the remaining count
   * @throws LockUnavailableError on timeout, if the last request to the server got no response
   * @throws the reason of `signal` if it aborts first
   */
  async wait(name: string, options: WaitOptions = {}): Promise<void> {
    options = readOptions('option of wait', options, WAIT_OPTIONS);
    const { runtime } = this;
    const key = runtime.keyOf('latch', name);
    const limits = runtime.waitLimits(options);
    runtime.input.checkDurations('a latch', options);
    const startedAtMs = runtime.clock.now();
    const { pollMs } = await runtime.start();
    const opening = this.pollerOf(key, name, pollMs).until((latch) => latch?.left === 0, limits);
    const result = await runtime.watched('latch', name, opening);
    if ('error' in result) throw result.error;
    if (result.state?.left === 0) return;
    throw timeoutError(name, result.state, runtime.clock.now() - startedAtMs);
  }

  /** Returns the latch's state, or null if it is not open. */
  async inspect(name: string): Promise<LatchState | null> {
    const key = this.runtime.keyOf('latch', name);
    const what = `read the latch ${quote(name)}`;
    return (await this.runtime.request(what, (store) => store.readLatch(key, ''), routeOf(key))) ?? null;
  }

  /** Returns the poller shared by this process's waiters on a latch. It lives as long as there are waiters. */
  private pollerOf(key: string, name: string, pollMs: number): StatePoller<LatchState | undefined> {
    const { runtime, pollers } = this;
    const topic = `latch:${key}`;
    const what = `read the latch ${quote(name)}`;
    // polls that share a timer also share a request
    const route = { ...routeOf(key), group: runtime.pollTimer && 'polls' };
    const poll = (): Promise<LatchState | undefined> =>
      runtime.request(what, (store) => store.readLatch(key, topic), route);
    const poller =
      pollers.get(key) ??
      new StatePoller(runtime.clock, runtime.topics, { topic, poll, pollMs, timer: runtime.pollTimer }, () =>
        pollers.delete(key),
      );
    pollers.set(key, poller);
    return poller;
  }
}

function timeoutError(name: string, latch: LatchState | undefined, waitedMs: number): LockTimeoutError {
  const details = { key: name, waitedMs: Math.round(waitedMs) };
  const why = latch ? `${latch.left} of ${latch.count} are missing` : 'it was never opened or has expired';
  return new LockTimeoutError(
    `The latch ${quote(name)} did not reach 0 within ${details.waitedMs} ms: ${why}. Check the workers, or increase timeout.`,
    details,
  );
}

/** Canonicalized, so that distinct ids stay distinct under any server collation. */
function partOf(id: unknown): string {
  if (typeof id === 'string' && id !== '') return canonicalKey('', id);
  throw new LockConfigurationError(
    `id is ${show(id)}; pass a non-empty string that identifies the completed work, or omit it.`,
  );
}

function routeOf(key: string): LaneRoute {
  return { lane: 'latches', key };
}
