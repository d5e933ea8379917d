/** Keeps one request limiter per lock server, one per key that has concurrent requests, and the features' lanes. */
import type { Clock } from '../../common/time/clock.js';
import { nextTurn } from '../../common/async/native-scheduling.js';
import { finishedWithin } from '../../common/time/timeouts.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { RequestLimiter, type Limiter } from './request-limiter.js';
import type { CallRunner, Outcome } from './outcome.js';
import { GroupCommit, supportsBatches, supportsKeyBatches } from './group-commit.js';
import { KeyLimiter } from './key-limiter.js';
import { notSent } from './request-backlog.js';
import { RequestLane, type LaneName, type LaneRoute, type Send } from './request-lane.js';

/** For a remote backend without the `maxConcurrency` trait. */
const DEFAULT_CAPACITY = 256;

/**
 * The lanes of one server. They do not share the limiter of its locks: a backlog of either would delay the other, and a
 * feature's blocked table would count as an outage.
 */
interface ServerLanes {
  readonly limiter: RequestLimiter;
  readonly lanes: Map<LaneName, RequestLane>;
}

export class RequestLimiters {
  private readonly byServer = new Map<unknown, RequestLimiter>();
  private readonly byKey = new Map<string, KeyLimiter>();
  private readonly lanesByServer = new Map<unknown, ServerLanes>();
  private readonly probed = new Set<RequestLimiter>();

  /** @param onCongestion called each time a long queue doubles */
  constructor(
    private readonly clock: Clock,
    private readonly backend: LockBackend,
    private readonly calls: CallRunner,
    private readonly onCongestion: (waiting: number, capacity: number) => void,
  ) {}

  /** The number of queued requests. */
  get waiting(): number {
    return this.all.reduce((sum, { waiting }) => sum + waiting, 0);
  }

  /** Returns the limiter of the key's server. */
  of(key: string): RequestLimiter {
    const server = this.backend.serverOf?.(key);
    const existing = this.byServer.get(server);
    if (existing) return existing;
    const { backend, calls, capacity } = this;
    const limiter = new RequestLimiter(this.clock, capacity, calls.limitMs, this.onCongestion, (slots) =>
      supportsBatches(backend)
        ? new GroupCommit(backend, calls, (outcome) => slots.leave(outcome))
        : undefined,
    );
    this.byServer.set(server, limiter);
    return limiter;
  }

  /** Returns the limiter for a request that may be one of many for its key. The request must enter it at once. */
  ofKey(key: string): Limiter {
    const existing = this.byKey.get(key);
    const server = this.of(key);
    // A failover or a slot migration moves a key to another server.
    if (existing?.context.server === server) return existing;
    if (server.capacity === Infinity) return server;
    const { backend, calls, clock, onCongestion } = this;
    const batching = supportsKeyBatches(backend) ? backend : undefined;
    const onIdle = (): void => {
      if (this.byKey.get(key) === limiter) this.byKey.delete(key);
    };
    const limiter = new KeyLimiter({ clock, calls, server, batching, onCongestion, onIdle });
    this.byKey.set(key, limiter);
    return limiter;
  }

  /** Whether the key's own limiter has requests, which a later claim should follow. */
  isLimiting(key: string): boolean {
    return this.byKey.size > 0 && this.byKey.get(key)?.isIdle === false;
  }

  /**
   * Sends a priority request and resolves with its outcome. Never rejects.
   *
   * @param isOneOfMany false if the caller has no other request for the key, so that it needs no limit of its own
   */
  outcome<T>(key: string, send: () => Promise<T>, isOneOfMany = true): Promise<Outcome<T>> {
    const limiter = isOneOfMany || this.isLimiting(key) ? this.ofKey(key) : this.of(key);
    return new Promise((resolve) => {
      const onOutcome = (outcome: Outcome<T>): void => {
        limiter.leave(outcome);
        resolve(outcome);
      };
      const dispatch = (nowMs: number): void => this.calls.run({ send, onOutcome }, nowMs);
      limiter.enter({ dispatch, reject: resolve }, true, this.clock.now());
    });
  }

  /** Sends a feature's request when its lane on the key's server has a slot. Never rejects. */
  inLane<T>(key: string, route: LaneRoute, send: Send<T>): Promise<Outcome<T>> {
    if (this.capacity === Infinity) return send();
    const { clock, calls, onCongestion } = this;
    const server = this.backend.serverOf?.(key);
    this.byServer.get(server)?.groupCommit?.flushRelease(key);
    const { limiter, lanes } = this.lanesOf(server);
    const lane =
      lanes.get(route.lane) ?? new RequestLane(route.lane, { clock, calls, server: limiter, onCongestion });
    lanes.set(route.lane, lane);
    return lane.outcome(route, send);
  }

  /** Returns why the key's server is known to be down, and checks in the background whether it has recovered. */
  knownOutage(key: string): Error | undefined {
    const limiter = this.of(key);
    const { knownOutage } = limiter;
    if (knownOutage && !this.probed.has(limiter)) {
      this.probed.add(limiter);
      void this.outcome(key, () => this.backend.inspect(key)).then(() => this.probed.delete(limiter));
    }
    return knownOutage;
  }

  /**
   * Records that a health check has found all servers down.
   *
   * @param anyKey stands for the server, in case no request has been sent yet
   */
  noteOutage(error: Error, anyKey: string): void {
    this.of(anyKey);
    for (const limiter of this.byServer.values()) limiter.noteOutage(error);
  }

  /** Lets `rounds` of the features' requests complete, until `endMs` at the latest. Undefined if there are none. */
  drainLanes(endMs: number, rounds = Infinity): Promise<unknown> | undefined {
    const leftMs = endMs - this.clock.now();
    if (leftMs <= 0 || this.lanesByServer.size === 0) return undefined;
    return finishedWithin(this.clock, leftMs, this.flushLanes(rounds));
  }

  close(): void {
    const failure = notSent('the lock service is shutting down');
    for (const limiter of this.all) limiter.reject(failure);
  }

  private async flushLanes(rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      // A call that takes several requests may batch its next one until the end of this turn of the event loop.
      await nextTurn();
      await nextTurn();
      const lanes = [...this.lanesByServer.values()].flatMap((server) => [...server.lanes.values()]);
      const pending = lanes.flatMap((lane) => lane.flush() ?? []);
      if (pending.length === 0) return;
      await Promise.all(pending);
    }
  }

  private get capacity(): number {
    const { traits } = this.backend;
    return traits.maxConcurrency ?? (traits.remote ? DEFAULT_CAPACITY : Infinity);
  }

  /** Each precedes the limiter from which it takes its slots. */
  private get all(): (KeyLimiter | RequestLane | RequestLimiter)[] {
    const ofFeatures = [...this.lanesByServer.values()].flatMap(({ lanes, limiter }) => [
      ...lanes.values(),
      limiter,
    ]);
    return [...this.byKey.values(), ...this.byServer.values(), ...ofFeatures];
  }

  private lanesOf(server: unknown): ServerLanes {
    const existing = this.lanesByServer.get(server);
    if (existing) return existing;
    const { clock, calls, onCongestion } = this;
    const limiter = new RequestLimiter(clock, this.capacity, calls.limitMs, onCongestion, () => undefined);
    const created: ServerLanes = { limiter, lanes: new Map() };
    this.lanesByServer.set(server, created);
    return created;
  }
}
