import type { Clock } from '../../common/clock.js';
import type { BackendContext, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { ExpiryScheduler, type Expiring } from '../shared/expiry-scheduler.js';
import { within } from '../../common/timeouts.js';
import type { LockTree } from './lock-tree.js';
import { ClaimState, type ClaimHost } from './claim-state.js';

/** Whoever stops does not wait longer for a silent server, which ends the session sooner or later. */
const SHUTDOWN_TIMEOUT_MS = 500;
/**
 * A session ends with one transaction that lists all its ephemeral paths. If that exceeds `jute.maxbuffer`
 * (1 MB by default), the server writes a log that it cannot read again (ZOOKEEPER-4306).
 */
const MAX_PATH_BYTES = 768 * 1024;
/** From this size on, new leases go to another session. The rest is room for those already assigned. */
const FULL_PATH_BYTES = 512 * 1024;

/** What this process has on the servers under one session, and who ends it when its time is over. */
export class SessionClaimRegistry implements ClaimHost {
  readonly clock: Clock;
  private readonly byClaim = new Map<string, ClaimState>();
  /** With those that are being removed, until that has succeeded; each with its share of `pathBytes`. */
  private readonly all = new Map<ClaimState, number>();
  private pathBytes = 0;
  private readonly lingering = new Set<Expiring>();
  private readonly dueTimes: ExpiryScheduler;

  constructor(
    readonly tree: LockTree,
    private readonly context: BackendContext,
    readonly acquire: (claim: Claim) => Promise<Grant | Place>,
  ) {
    this.clock = context.clock;
    this.dueTimes = new ExpiryScheduler(this.clock, () => this.dues());
  }

  get isEmpty(): boolean {
    return this.all.size === 0 && this.lingering.size === 0;
  }

  get isFull(): boolean {
    return this.pathBytes >= FULL_PATH_BYTES;
  }

  /** Check in the same tick as {@link getOrCreate}: concurrent claims may have filled the session since it was chosen. */
  accepts(claim: Claim): boolean {
    return this.pathBytes < MAX_PATH_BYTES || this.find(claim) !== undefined;
  }

  values(): Iterable<ClaimState> {
    return this.all.keys();
  }

  find(claim: Claim): ClaimState | undefined {
    const claimState = this.byClaim.get(nameOf(claim));
    return claimState?.hasEnded ? undefined : claimState;
  }

  /** What that claim had, while it is being removed. */
  findEnding(claim: Claim): ClaimState | undefined {
    const claimState = this.byClaim.get(nameOf(claim));
    return claimState?.hasEnded ? claimState : undefined;
  }

  getOrCreate(claim: Claim): ClaimState {
    const claimState = this.find(claim) ?? this.add(new ClaimState(claim, this));
    // who tried first may want to wait now
    claimState.claim = claim;
    return claimState;
  }

  private add(claimState: ClaimState): ClaimState {
    this.byClaim.set(nameOf(claimState.claim), claimState);
    this.all.set(claimState, 0);
    this.recount(claimState);
    return claimState;
  }

  recount(claimState: ClaimState): void {
    const before = this.all.get(claimState);
    if (before === undefined) return;
    const bytes = claimState.isLasting ? 0 : this.tree.pathBytes(claimState.claim.key);
    this.all.set(claimState, bytes);
    this.pathBytes += bytes - before;
  }

  forget(claimState: ClaimState): void {
    const name = nameOf(claimState.claim);
    if (this.byClaim.get(name) === claimState) this.byClaim.delete(name);
    this.pathBytes -= this.all.get(claimState) ?? 0;
    this.all.delete(claimState);
  }

  /** That node keeps its key busy for a while after its release. */
  linger(key: string, name: string, ms: number): void {
    const dueAtMs = this.clock.now() + ms;
    const end = async (): Promise<void> => {
      await this.tree.remove(key, name);
      this.lingering.delete(one);
    };
    const one: Expiring = { expiresAtMs: dueAtMs, held: name, isBusy: false, end };
    this.lingering.add(one);
    this.scheduleExpiry(dueAtMs);
  }

  report(error: Error): void {
    this.context.report(error);
  }

  scheduleExpiry(atMs: number): void {
    this.dueTimes.add(atMs);
  }

  /**
   * Gives up all places; what is held stays, because somebody may have its handle.
   *
   * @returns whether anything stays
   */
  async shutdown(): Promise<boolean> {
    const states = [...this.values()];
    this.dueTimes.close();
    const ends = states.filter(({ held }) => held === undefined).map((claimState) => claimState.end());
    await within(this.clock, SHUTDOWN_TIMEOUT_MS, Promise.allSettled(ends)).catch(() => undefined);
    return states.some(({ held, isLasting }) => held !== undefined && !isLasting);
  }

  /** The session is over: nothing of it is left but what lingers. */
  onSessionExpired(): void {
    this.dueTimes.close();
    for (const claimState of this.values()) claimState.onSessionExpired();
    this.all.clear();
    this.byClaim.clear();
  }

  private *dues(): Iterable<Expiring> {
    yield* this.values();
    yield* this.lingering;
  }
}

/** Neither keys nor owners have spaces. */
function nameOf({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
