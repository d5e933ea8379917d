import {
  LockError,
  LockLostError,
  LockTimeoutError,
  LockUnavailableError,
} from '../../../lib/common/errors/errors.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import type { GuardOptions } from '../../../lib/core/input/options.js';
import { EXCLUSIVE, type Share } from '../../faults/checkers/share.js';
import type { Host } from './host.js';
import type { LeaseRecord } from './lease-record.js';
import type { Plan } from './plan.js';
import type { Process } from './process.js';
import type { Random } from './random.js';
import type { Resource } from './resource.js';

/** The time by which a call may exceed its deadline. */
const TOLERANCE_MS = 250;
/** With a shorter TTL, the slowest messages may leave no time for a second renewal. */
const FIRM_TTL_MS = 150;
const SHARED: Share = { mode: 'shared', take: 1, of: 0 };

/** The simulation, as a caller sees it. */
export interface CallerObserver {
  readonly resource: Resource;
  /** The highest fencing token that any caller has received. */
  newestFence(key: string): bigint;
  acquired(record: LeaseRecord): void;
  /** Records a waiter until `waitEnds` is called for it. */
  waitBegins(key: string, caller: Caller): void;
  waitEnds(key: string, caller: Caller, timedOut: boolean): void;
  /** Records that an operation failed because the server was unavailable. */
  unavailable(what: string, calledAtMs: number, error: Error): void;
  /** Hands a lease over to another process. */
  transfer(record: LeaseRecord, from: Process): void;
  reportViolation(problem: string): void;
  trace(line: string): void;
}

interface LockRequest {
  readonly keys: readonly [string, ...string[]];
  readonly share: Share;
  readonly options: GuardOptions & { readonly ttl: number; readonly wait: number };
}

/** A simulated user that exercises the lock API at random and checks each result and its latency. */
export class Caller {
  private calledAtMs = 0;
  private fencesBefore: ReadonlyMap<string, bigint> = new Map();
  /** The key that is waited for. */
  private awaited: string | undefined;
  /** The keys of the pending acquisition. */
  private wanted: readonly string[] = [];

  constructor(
    private readonly process: Process,
    private readonly random: Random,
    private readonly plan: Plan,
    private readonly observer: CallerObserver,
  ) {}

  get host(): Host {
    return this.process.host;
  }

  /** Makes calls until `untilMs` in simulation time. */
  async run(untilMs: number): Promise<void> {
    const { host } = this.process;
    while (host.time.nowMs < untilMs && !this.process.stopped) {
      await this.process.sleep(this.random.between(0, 25));
      await this.callOnce();
    }
  }

  async callOnce(): Promise<void> {
    const kind = this.random.next();
    // On Redlock, a forced release matters only if it coincides with a partition, so it is more frequent there.
    if (kind < 0.25) await this.useOnce();
    else if (kind < (this.plan.quorum ? 0.4 : 0.29)) await this.forceRelease();
    else await this.acquireOnce();
  }

  /** Adopts a lease from another process. Each handle is delivered once, and the invariants do not model a marker. */
  async adopt(handle: string, share: Share): Promise<void> {
    const calledAtMs = this.process.host.time.nowMs;
    const lease = await this.timed('adopt', this.plan.callTimeoutMs, () =>
      this.process.locks.adopt(handle, { once: false }),
    );
    if (!lease) return;
    const record = this.process.hold(lease, share, calledAtMs, false);
    await this.process.sleep(this.random.between(0, 100));
    await this.release(record);
  }

  private async acquireOnce(): Promise<void> {
    const request = this.request();
    const lease = await this.obtain(request, (signal) =>
      this.process.locks.acquire(request.keys, signal ? { ...request.options, signal } : request.options),
    );
    if (!lease) return;
    await this.hold(lease, request);
  }

  private async useOnce(): Promise<void> {
    const request = this.request();
    const { locks, host } = this.process;
    const outcome = new Error('the outcome of the body');
    const fails = this.random.chance(0.3);
    let bodyEndedAtMs: number | undefined;
    const body = async (lease: Lease): Promise<object> => {
      this.process.calling--;
      const record = this.enter(lease, request);
      await this.work(record, request);
      if (this.random.chance(0.15)) await this.reenter(request, lease);
      record.end();
      this.process.calling++;
      bodyEndedAtMs = host.awakeMs;
      if (fails) throw outcome;
      return outcome;
    };
    this.process.calling++;
    const result = await this.waiting(request, () =>
      locks.using(request.keys, request.options, body).catch((error: unknown) => error),
    );
    this.process.calling--;
    if (bodyEndedAtMs === undefined) {
      if (!(result instanceof LockError))
        this.observer.reportViolation(`I8: using ended with ${String(result)}`);
      else this.recordFailure('using', this.calledAtMs, result);
      return;
    }
    if (result !== outcome)
      this.observer.reportViolation(`I8: using masked the outcome of its body with ${String(result)}`);
    const limitMs = 2 * this.plan.callTimeoutMs + this.queueingMs(bodyEndedAtMs);
    this.checkLatency('the end of using', bodyEndedAtMs, limitMs);
  }

  private async reenter({ keys: [key], share }: LockRequest, outer: Lease): Promise<void> {
    const options = share.mode === 'permits' ? { permits: share.of, take: share.take } : { mode: share.mode };
    const fence = await this.timed('re-entry', 0, () =>
      this.process.locks.using(key, { ...options, wait: 0 }, (inner) => inner.fence),
    );
    if (fence !== undefined && fence !== outer.fences.get(key)) {
      this.observer.reportViolation(
        `re-entry of ${key} got fence ${fence} inside of ${outer.fences.get(key)}`,
      );
    }
  }

  private async forceRelease(): Promise<void> {
    if (this.plan.faults.evictions === 0) return;
    const key = this.random.pick(this.plan.keys);
    await this.timed('forceRelease', this.plan.callTimeoutMs, () => this.process.locks.forceRelease(key));
  }

  private async hold(lease: Lease, request: LockRequest): Promise<void> {
    const record = this.enter(lease, request);
    await this.work(record, request);
    if (this.random.chance(0.1) && lease.held) await this.extend(record);
    if (request.options.renew === false && this.random.chance(0.15) && lease.held) {
      this.observer.transfer(record, this.process);
      return;
    }
    await this.release(record);
  }

  private enter(lease: Lease, { share, options }: LockRequest): LeaseRecord {
    this.endWait(false);
    const isFirm = options.renew !== false && options.ttl >= FIRM_TTL_MS;
    const record = this.process.hold(lease, share, this.calledAtMs, isFirm);
    for (const [key, fence] of lease.fences) {
      const newest = this.fencesBefore.get(key) ?? -1n;
      if (fence <= newest)
        this.observer.reportViolation(`I1: ${key} was granted with fence ${fence} after ${newest}`);
    }
    this.observer.acquired(record);
    return record;
  }

  private async work({ lease, share }: LeaseRecord, { options }: LockRequest): Promise<void> {
    // Ends at about the time of the first renewal.
    if (this.random.chance(0.1)) await this.process.sleep(options.ttl / 3 + this.random.between(-6, 4));
    else if (share.mode === 'exclusive' && this.random.chance(0.5)) await this.write(lease);
    else await this.process.sleep(this.random.between(0, this.random.chance(0.12) ? 700 : 40));
  }

  /** Sometimes skips the lease check: the fencing token alone must suffice. */
  private async write(lease: Lease): Promise<void> {
    const { host } = this.process;
    const { resource } = this.observer;
    for (const [key, fence] of lease.fences) {
      const value = await resource.read(host, key, fence);
      if (value === undefined) return;
      if (this.random.chance(0.3)) await this.process.sleep(this.random.between(0, 30));
      if (this.random.chance(0.7) && !lease.held) return;
      await resource.write(host, key, fence, value + 1);
    }
  }

  private async extend(record: LeaseRecord): Promise<void> {
    const { lease } = record;
    const ttl = this.random.pick([50, 300, 900]);
    if (ttl < FIRM_TTL_MS) record.isFirm = false;
    const limitMs = 3 * this.plan.callTimeoutMs * lease.keys.length;
    await this.timed('extend', limitMs, () => lease.extend(ttl));
    await this.process.sleep(this.random.between(0, 100));
  }

  private async release(record: LeaseRecord): Promise<void> {
    record.end();
    await this.timed('release', 2 * this.plan.callTimeoutMs, () => record.lease.release(), true);
  }

  private request(): LockRequest {
    const { random, plan } = this;
    const ttl = random.pick([60, 150, 400, 400, 1_000]);
    const wait = random.pick([0, 20, 100, 400, 1_500]);
    const [first, ...others] = plan.keys;
    const keys: [string, ...string[]] = random.chance(0.15) ? [first, ...others] : [random.pick(plan.keys)];
    const common = { ttl, wait, ...(random.chance(0.25) && { renew: false }) };
    const kind = plan.allModes ? random.next() : 1;
    if (kind < 0.3) return { keys, share: SHARED, options: { ...common, mode: 'shared' } };
    if (kind < 0.6) {
      const take = random.integer(1, 2);
      return { keys, share: { mode: 'permits', take, of: 3 }, options: { ...common, permits: 3, take } };
    }
    const options = random.chance(0.08) ? { ...common, minHold: random.integer(1, 60) } : common;
    return { keys, share: EXCLUSIVE, options };
  }

  private async obtain(
    request: LockRequest,
    call: (signal: AbortSignal | undefined) => Promise<Lease>,
  ): Promise<Lease | undefined> {
    const abort = this.random.chance(0.1) ? new AbortController() : undefined;
    if (abort)
      this.process.host.setTimer(() => abort.abort(new LockError('aborted')), this.random.between(0, 120));
    const { wait } = request.options;
    const limitMs = wait === 0 ? this.plan.callTimeoutMs * request.keys.length : wait;
    return this.waiting(request, () =>
      this.timed(`acquire ${request.keys.join()}`, limitMs, () => call(abort?.signal), wait === 0),
    );
  }

  private async waiting<T>({ keys, options }: LockRequest, call: () => Promise<T>): Promise<T> {
    this.calledAtMs = this.process.host.time.nowMs;
    this.fencesBefore = new Map(keys.map((key) => [key, this.observer.newestFence(key)]));
    this.wanted = keys;
    this.process.want(keys, 1);
    const [key] = keys;
    if (keys.length === 1 && options.wait !== 0) {
      this.awaited = key;
      this.observer.waitBegins(key, this);
    }
    const result = await call();
    this.endWait(result instanceof LockTimeoutError);
    return result;
  }

  private endWait(timedOut: boolean): void {
    const { awaited, wanted } = this;
    this.awaited = undefined;
    this.wanted = [];
    this.process.want(wanted, -1);
    if (awaited !== undefined) this.observer.waitEnds(awaited, this, timedOut);
  }

  /** Checks the latency of a call. Returns its value, or undefined if it failed. */
  private async timed<T>(
    what: string,
    limitMs: number,
    call: () => Promise<T>,
    isThrottled = false,
  ): Promise<T | undefined> {
    const startMs = this.process.host.awakeMs;
    const calledAtMs = this.process.host.time.nowMs;
    this.process.calling++;
    try {
      return await call();
    } catch (error) {
      if (error instanceof LockTimeoutError) this.endWait(true);
      if (!(error instanceof LockError))
        this.observer.reportViolation(`I8: ${what} ended with ${String(error)}`);
      this.observer.trace(`${this.process.name}: ${what} ended with ${String(error)}`);
      if (isThrottled) this.recordFailure(what, calledAtMs, error);
      return undefined;
    } finally {
      this.process.calling--;
      this.checkLatency(what, startMs, limitMs + (isThrottled ? this.queueingMs(startMs) : 0));
    }
  }

  /** The extra time that a request may spend in the limiter: until the server stops responding. */
  private queueingMs(startMs: number): number {
    const { maxConcurrency, callTimeoutMs } = this.plan;
    if (maxConcurrency === Infinity) return 0;
    return callTimeoutMs + Math.max(0, this.process.link.lastSuccessAtMs - startMs);
  }

  private recordFailure(what: string, calledAtMs: number, error: unknown): void {
    if (!(error instanceof LockUnavailableError) || error.cause instanceof LockLostError) return;
    if (!this.process.stopped) this.observer.unavailable(what, calledAtMs, error);
  }

  private checkLatency(what: string, startMs: number, limitMs: number): void {
    const { host } = this.process;
    const tookMs = host.awakeMs - startMs;
    if (tookMs <= limitMs + TOLERANCE_MS || host.isDead) return;
    this.observer.reportViolation(
      `I8: ${what} in ${host.name} took ${Math.round(tookMs)} ms instead of ${limitMs} ms`,
    );
  }
}
