import type { Clock } from '../../common/clock.js';
import type { BackendContext, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { DueTimes, type Due } from '../shared/due-times.js';
import { within } from '../shared/time-limit.js';
import type { LockTree } from './lock-tree.js';
import { Stake, type StakeHost } from './stake.js';

/** Whoever stops does not wait longer for a silent server, which ends the session sooner or later. */
const FAREWELL_MS = 500;
/**
 * A session ends with one transaction that lists all its ephemeral paths. If that exceeds `jute.maxbuffer`
 * (1 MB by default), the server writes a log that it cannot read again (ZOOKEEPER-4306).
 */
const MAX_PATH_BYTES = 768 * 1024;
/** From this size on, new leases go to another session. The rest is room for those already assigned. */
const FULL_PATH_BYTES = 512 * 1024;

/** What this process has on the servers under one session, and who ends it when its time is over. */
export class Stakes implements StakeHost {
  readonly clock: Clock;
  private readonly byClaim = new Map<string, Stake>();
  /** With those that are being removed, until that has succeeded; each with its share of `pathBytes`. */
  private readonly all = new Map<Stake, number>();
  private pathBytes = 0;
  private readonly lingering = new Set<Due>();
  private readonly dueTimes: DueTimes;

  constructor(
    readonly tree: LockTree,
    private readonly context: BackendContext,
    readonly ask: (claim: Claim) => Promise<Grant | Place>,
  ) {
    this.clock = context.clock;
    this.dueTimes = new DueTimes(this.clock, () => this.dues());
  }

  get isEmpty(): boolean {
    return this.all.size === 0 && this.lingering.size === 0;
  }

  get isFull(): boolean {
    return this.pathBytes >= FULL_PATH_BYTES;
  }

  /** Check in the same tick as {@link of}: concurrent claims may have filled the session since it was chosen. */
  accepts(claim: Claim): boolean {
    return this.pathBytes < MAX_PATH_BYTES || this.find(claim) !== undefined;
  }

  values(): Iterable<Stake> {
    return this.all.keys();
  }

  find(claim: Claim): Stake | undefined {
    const stake = this.byClaim.get(nameOf(claim));
    return stake?.isOver ? undefined : stake;
  }

  /** What that claim had, while it is being removed. */
  ending(claim: Claim): Stake | undefined {
    const stake = this.byClaim.get(nameOf(claim));
    return stake?.isOver ? stake : undefined;
  }

  of(claim: Claim): Stake {
    const stake = this.find(claim) ?? this.add(new Stake(claim, this));
    // who tried first may want to wait now
    stake.claim = claim;
    return stake;
  }

  private add(stake: Stake): Stake {
    this.byClaim.set(nameOf(stake.claim), stake);
    this.all.set(stake, 0);
    this.recount(stake);
    return stake;
  }

  recount(stake: Stake): void {
    const before = this.all.get(stake);
    if (before === undefined) return;
    const bytes = stake.isLasting ? 0 : this.tree.pathBytes(stake.claim.key);
    this.all.set(stake, bytes);
    this.pathBytes += bytes - before;
  }

  forget(stake: Stake): void {
    const name = nameOf(stake.claim);
    if (this.byClaim.get(name) === stake) this.byClaim.delete(name);
    this.pathBytes -= this.all.get(stake) ?? 0;
    this.all.delete(stake);
  }

  /** That node keeps its key busy for a while after its release. */
  linger(key: string, name: string, ms: number): void {
    const dueAtMs = this.clock.now() + ms;
    const end = async (): Promise<void> => {
      await this.tree.remove(key, name);
      this.lingering.delete(one);
    };
    const one: Due = { dueAtMs, held: name, isBusy: false, end };
    this.lingering.add(one);
    this.dueAt(dueAtMs);
  }

  report(error: Error): void {
    this.context.report(error);
  }

  dueAt(atMs: number): void {
    this.dueTimes.add(atMs);
  }

  /**
   * Gives up all places; what is held stays, because somebody may have its handle.
   *
   * @returns whether anything stays
   */
  async leave(): Promise<boolean> {
    const stakes = [...this.values()];
    this.dueTimes.close();
    const ends = stakes.filter(({ held }) => held === undefined).map((stake) => stake.end());
    await within(this.clock, FAREWELL_MS, Promise.allSettled(ends)).catch(() => undefined);
    return stakes.some(({ held, isLasting }) => held !== undefined && !isLasting);
  }

  /** The session is over: nothing of it is left but what lingers. */
  lose(): void {
    this.dueTimes.close();
    for (const stake of this.values()) stake.lose();
    this.all.clear();
    this.byClaim.clear();
  }

  private *dues(): Iterable<Due> {
    yield* this.values();
    yield* this.lingering;
  }
}

/** Neither keys nor owners have spaces. */
function nameOf({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
