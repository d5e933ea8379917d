import type { Clock } from '../../common/clock.js';
import type { BackendContext, Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { AGAIN_MS, DueTimes, type Due } from '../shared/due-times.js';
import { holdersOf } from '../shared/standing.js';
import { within } from '../shared/time-limit.js';
import { unchanged, type Entry } from './entry.js';
import type { Gate } from './gate.js';
import type { Lease } from './lease.js';
import type { Leases } from './leases.js';
import type { Lines } from './lines.js';
import type { Lookouts } from './lookout.js';
import { NamePool } from './name-pool.js';
import { Stake } from './stake.js';
import type { StakeHost } from './stake-host.js';

/** Whoever stops does not wait longer for a silent server, which ends the leases sooner or later. */
const FAREWELL_MS = 500;

/** What this process has on the servers, and who ends it when its time is over. */
export class Stakes implements StakeHost {
  readonly clock: Clock;
  readonly pool = new NamePool();
  private readonly byClaim = new Map<string, Stake>();
  /** With those that are being removed, until that has succeeded. */
  private readonly all = new Set<Stake>();
  private readonly lingering = new Set<Due>();
  private readonly dueTimes: DueTimes;

  constructor(
    readonly lines: Lines,
    readonly leases: Leases,
    readonly gate: Gate,
    readonly lookouts: Lookouts,
    private readonly context: BackendContext,
    readonly ask: (claim: Claim) => Promise<Grant | Place>,
  ) {
    this.clock = context.clock;
    this.dueTimes = new DueTimes(this.clock, () => this.dues());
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
    let stake = this.find(claim);
    if (!stake) {
      stake = new Stake(claim, this);
      this.byClaim.set(nameOf(claim), stake);
      this.all.add(stake);
    }
    // who tried first may want to wait now
    stake.claim = claim;
    return stake;
  }

  forget(stake: Stake): void {
    const name = nameOf(stake.claim);
    if (this.byClaim.get(name) === stake) this.byClaim.delete(name);
    this.all.delete(stake);
  }

  isUsed(lease: Lease): boolean {
    for (const stake of this.all) if (stake.lease === lease) return true;
    return false;
  }

  /** What is in that lease belongs to nobody, and is to be removed at its time. */
  linger(leaseId: string, ms: number): void {
    const dueAtMs = this.clock.now() + ms;
    const end = async (): Promise<void> => {
      this.lingering.delete(one);
      // should that fail, the servers end it
      this.leases.revoke(leaseId);
    };
    const one: Due = { dueAtMs, held: leaseId, isBusy: false, end };
    this.lingering.add(one);
    this.dueAt(dueAtMs);
  }

  report(error: Error): void {
    this.context.report(error);
  }

  dueAt(atMs: number): void {
    this.dueTimes.add(atMs);
  }

  async inTheWay(line: readonly Entry[], at: number, count?: number): Promise<Busy | undefined> {
    const holders = holdersOf(line);
    const [first] = holders;
    if (!first) return undefined;
    const times = holders.map(async (entry) => (entry.timed ? this.leftMs(entry) : entry.ttlMs));
    // one that is over is told to whoever watches it, as soon as the servers have removed it
    const expiresInMs = Math.max(AGAIN_MS, Math.min(...(await Promise.all(times))));
    return {
      holder: first.owner,
      expiresInMs,
      ahead: (count === undefined ? at : count - 1) - holders.length,
    };
  }

  /** By the servers, who leave out what is less than a second. */
  async leftMs({ lease, ttlMs }: Entry): Promise<number> {
    const { TTL } = await this.lines.client.call('Lease/LeaseTimeToLive', { ID: lease });
    return Math.min(ttlMs, (Number(TTL) + 1) * 1_000);
  }

  /** Signs of life; true for those who should ask, also when the event never came that says so. */
  async stay(claims: readonly Claim[]): Promise<boolean[]> {
    const stakes = claims.map((claim) => this.find(claim));
    for (const stake of stakes) stake?.stay();
    const waiting = stakes.flatMap((stake) => (!stake || stake.shouldAsk ? [] : stake));
    await this.recheck(waiting);
    return stakes.map((stake) => stake?.shouldAsk ?? true);
  }

  /** One question for many of them; only those look by whom something changed. */
  private async recheck(stakes: readonly Stake[]): Promise<void> {
    const entries = stakes.flatMap(({ grounds }) => grounds ?? []);
    const changed = new Set<Entry>();
    await this.lines.batcher.run(entries, async (batch) => {
      for (const entry of await this.changesOf(batch)) changed.add(entry);
    });
    const stirred = stakes.filter(({ grounds }) => grounds?.some((entry) => changed.has(entry)) ?? true);
    await Promise.all(stirred.map((stake) => stake.stir()));
  }

  private async changesOf(entries: readonly Entry[]): Promise<ReadonlySet<Entry>> {
    const { succeeded, responses } = await this.lines.client.txn({
      compare: entries.map(unchanged),
      // without a question a member answers by what it knows itself
      success: [{ requestRange: { key: this.gate.name, countOnly: true } }],
      failure: entries.map(({ name }) => ({ requestRange: { key: name, keysOnly: true } })),
    });
    const isChanged = ({ modified }: Entry, at: number): boolean =>
      responses[at]?.responseRange?.kvs[0]?.modRevision !== modified;
    return new Set(succeeded ? [] : entries.filter(isChanged));
  }

  /** Gives up all places; what is held stays, because somebody may have its handle. */
  async leave(): Promise<void> {
    this.dueTimes.close();
    const stakes = [...this.all];
    const ends = stakes.filter(({ held, isOrphan }) => !held && !isOrphan).map((stake) => stake.end());
    await within(this.clock, FAREWELL_MS, Promise.allSettled(ends)).catch(() => undefined);
    const held = new Set(stakes.flatMap(({ held: own, lease }) => (own && lease ? [lease] : [])));
    await within(this.clock, FAREWELL_MS, this.leases.stop(held)).catch(() => undefined);
    this.lookouts.close();
  }

  private *dues(): Iterable<Due> {
    yield* this.all;
    yield* this.lingering;
  }
}

/** Neither keys nor owners have spaces. */
function nameOf({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
