/** Tracks a process's claims on etcd or ZooKeeper, and removes each from the server when its TTL expires. */
import type { TrackedClaim } from './tracked-claim.js';
import type { Clock } from '../../common/time/clock.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { BackendContext, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import { ExpiryScheduler, type Expiring } from './expiry-scheduler.js';
import { claimId } from './owner-tombstones.js';

/** Shutdown waits no longer for an unresponsive server, which expires the leases or sessions by itself. */
export const SHUTDOWN_TIMEOUT_MS = 500;
/** Has at most one live state per key and owner. An ended state stays tracked until its removal has succeeded. */
export abstract class ClaimRegistry<State extends TrackedClaim> {
  readonly clock: Clock;
  private readonly latest = new Map<string, State>();
  private readonly all = new Set<State>();
  private readonly lingering = new Set<Expiring>();
  protected readonly scheduler: ExpiryScheduler;

  /** @param acquire retries a claim through the backend, which creates a new state if the old one has ended */
  constructor(
    private readonly context: BackendContext,
    readonly acquire: (claim: Claim) => Promise<Grant | PendingClaim>,
  ) {
    this.clock = context.clock;
    this.scheduler = new ExpiryScheduler(this.clock, () => this.expiring());
  }

  get isEmpty(): boolean {
    return this.all.size === 0 && this.lingering.size === 0;
  }

  values(): Iterable<State> {
    return this.all;
  }

  find(claim: Claim): State | undefined {
    const state = this.latest.get(claimId(claim));
    return state?.hasEnded ? undefined : state;
  }

  /** Returns the claim's ended state while its removal is pending. */
  findEnding(claim: Claim): State | undefined {
    const state = this.latest.get(claimId(claim));
    return state?.hasEnded ? state : undefined;
  }

  getOrCreate(claim: Claim): State {
    let state = this.find(claim);
    if (!state) {
      state = this.create(claim);
      this.latest.set(claimId(claim), state);
      this.all.add(state);
    }
    // An owner that first tried without waiting may now want to queue.
    state.claim = claim;
    return state;
  }

  /** Stops tracking a claim that has nothing left on the server. */
  forget(state: State): void {
    const id = claimId(state.claim);
    if (this.latest.get(id) === state) this.latest.delete(id);
    this.all.delete(state);
  }

  report(error: Error): void {
    this.context.report(error);
  }

  scheduleExpiry(atMs: number): void {
    this.scheduler.add(atMs);
  }

  protected abstract create(claim: Claim): State;

  /** Calls `remove` after the delay, and again until it succeeds. */
  protected removeLater(delayMs: number, remove: () => Promise<unknown>): void {
    const end = (): Promise<boolean> => remove().then(() => this.lingering.delete(item));
    const item: Expiring = { expiresAtMs: this.clock.now() + delayMs, held: true, isBusy: false, end };
    this.lingering.add(item);
    this.scheduleExpiry(item.expiresAtMs);
  }

  /** Stops expiry and ends the waiters among `states`. Held locks remain, because their handles may be in use. */
  protected async close(states: readonly State[]): Promise<void> {
    this.scheduler.close();
    const ends = states.filter(({ held }) => held === undefined).map((state) => state.end());
    await settledWithin(this.clock, SHUTDOWN_TIMEOUT_MS, Promise.allSettled(ends));
  }

  private *expiring(): Iterable<Expiring> {
    yield* this.all;
    yield* this.lingering;
  }
}
