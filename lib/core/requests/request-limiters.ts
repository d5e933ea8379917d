/** Keeps one request limiter per lock server. */
import type { Clock } from '../../common/clock.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { maxConcurrencyOf } from '../../spi/renamed-members.js';
import { RequestLimiter } from './request-limiter.js';
import type { CallRunner, Outcome } from './outcome.js';
import { GroupCommit, supportsBatches } from './group-commit.js';

/** For a remote backend without the `maxConcurrency` trait. */
const DEFAULT_CAPACITY = 256;

export class RequestLimiters {
  private readonly byServer = new Map<unknown, RequestLimiter>();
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
    let waiting = 0;
    for (const limiter of this.byServer.values()) waiting += limiter.waiting;
    return waiting;
  }

  /** Returns the limiter of the key's server. */
  of(key: string): RequestLimiter {
    const server = this.backend.serverOf?.(key);
    const existing = this.byServer.get(server);
    if (existing) return existing;
    const { traits } = this.backend;
    const capacity = maxConcurrencyOf(traits) ?? (traits.remote ? DEFAULT_CAPACITY : Infinity);
    const { backend, calls } = this;
    const limiter = new RequestLimiter(this.clock, capacity, calls.limitMs, this.onCongestion, (slots) =>
      supportsBatches(backend)
        ? new GroupCommit(backend, calls, (outcome) => slots.leave(outcome))
        : undefined,
    );
    this.byServer.set(server, limiter);
    return limiter;
  }

  /** Sends a priority request and resolves with its outcome. Never rejects. */
  outcome<T>(key: string, send: () => Promise<T>): Promise<Outcome<T>> {
    const limiter = this.of(key);
    return new Promise((resolve) => {
      const onOutcome = (outcome: Outcome<T>): void => {
        limiter.leave(outcome);
        resolve(outcome);
      };
      const dispatch = (nowMs: number): void => this.calls.run({ send, onOutcome }, nowMs);
      limiter.enter({ dispatch, reject: resolve }, true, this.clock.now());
    });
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

  close(): void {
    for (const limiter of this.byServer.values()) limiter.close();
  }
}
