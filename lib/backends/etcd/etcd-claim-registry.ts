import type { Clock } from '../../common/clock.js';
import type { BackendContext, Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { REMOVAL_RETRY_MS, ExpiryScheduler, type Expiring } from '../shared/expiry-scheduler.js';
import { holdersOf } from '../shared/queue-order.js';
import { within } from '../../common/timeouts.js';
import { unchanged, type Entry } from './entry.js';
import type { ProcessEpochKey } from './process-epoch-key.js';
import type { Lease } from './lease.js';
import type { LeasePool } from './lease-pool.js';
import type { WaitQueues } from './wait-queues.js';
import type { QueueWatches } from './predecessor-watcher.js';
import { NamePool } from './name-pool.js';
import { ClaimState } from './claim-state.js';
import type { ClaimHost } from './claim-host.js';

/** Whoever stops does not wait longer for a silent server, which ends the leases sooner or later. */
const SHUTDOWN_TIMEOUT_MS = 500;

/** What this process has on the servers, and who ends it when its time is over. */
export class EtcdClaimRegistry implements ClaimHost {
  readonly clock: Clock;
  readonly pool = new NamePool();
  private readonly byClaim = new Map<string, ClaimState>();
  /** With those that are being removed, until that has succeeded. */
  private readonly all = new Set<ClaimState>();
  private readonly lingering = new Set<Expiring>();
  private readonly dueTimes: ExpiryScheduler;

  constructor(
    readonly queues: WaitQueues,
    readonly leases: LeasePool,
    readonly epochKey: ProcessEpochKey,
    readonly watches: QueueWatches,
    private readonly context: BackendContext,
    readonly acquire: (claim: Claim) => Promise<Grant | Place>,
  ) {
    this.clock = context.clock;
    this.dueTimes = new ExpiryScheduler(this.clock, () => this.dues());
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
    let claimState = this.find(claim);
    if (!claimState) {
      claimState = new ClaimState(claim, this);
      this.byClaim.set(nameOf(claim), claimState);
      this.all.add(claimState);
    }
    // who tried first may want to wait now
    claimState.claim = claim;
    return claimState;
  }

  forget(claimState: ClaimState): void {
    const name = nameOf(claimState.claim);
    if (this.byClaim.get(name) === claimState) this.byClaim.delete(name);
    this.all.delete(claimState);
  }

  isUsed(lease: Lease): boolean {
    for (const claimState of this.all) if (claimState.lease === lease) return true;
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
    const one: Expiring = { expiresAtMs: dueAtMs, held: leaseId, isBusy: false, end };
    this.lingering.add(one);
    this.scheduleExpiry(dueAtMs);
  }

  report(error: Error): void {
    this.context.report(error);
  }

  scheduleExpiry(atMs: number): void {
    this.dueTimes.add(atMs);
  }

  async describeBlocker(waitQueue: readonly Entry[], at: number, count?: number): Promise<Busy | undefined> {
    const holders = holdersOf(waitQueue);
    const [first] = holders;
    if (!first) return undefined;
    const times = holders.map(async (entry) => (entry.timed ? this.leftMs(entry) : entry.ttlMs));
    // one that is over is told to whoever watches it, as soon as the servers have removed it
    const expiresInMs = Math.max(REMOVAL_RETRY_MS, Math.min(...(await Promise.all(times))));
    return {
      holder: first.owner,
      expiresInMs,
      ahead: (count === undefined ? at : count - 1) - holders.length,
    };
  }

  /** By the servers, who leave out what is less than a second. */
  async leftMs({ lease, ttlMs }: Entry): Promise<number> {
    const { TTL } = await this.queues.client.call('Lease/LeaseTimeToLive', { ID: lease });
    return Math.min(ttlMs, (Number(TTL) + 1) * 1_000);
  }

  /** Signs of life; true for those who should ask, also when the event never came that says so. */
  async heartbeat(claims: readonly Claim[]): Promise<boolean[]> {
    const states = claims.map((claim) => this.find(claim));
    for (const claimState of states) claimState?.heartbeat();
    const waiting = states.flatMap((claimState) => (!claimState || claimState.shouldRetry ? [] : claimState));
    await this.recheck(waiting);
    return states.map((claimState) => claimState?.shouldRetry ?? true);
  }

  /** One question for many of them; only those look by whom something changed. */
  private async recheck(states: readonly ClaimState[]): Promise<void> {
    const entries = states.flatMap(({ watchedEntries }) => watchedEntries ?? []);
    const changed = new Set<Entry>();
    await this.queues.batcher.run(entries, async (batch) => {
      for (const entry of await this.changesOf(batch)) changed.add(entry);
    });
    const stale = states.filter(
      ({ watchedEntries }) => watchedEntries?.some((entry) => changed.has(entry)) ?? true,
    );
    await Promise.all(stale.map((claimState) => claimState.refresh()));
  }

  private async changesOf(entries: readonly Entry[]): Promise<ReadonlySet<Entry>> {
    const { succeeded, responses } = await this.queues.client.txn({
      compare: entries.map(unchanged),
      // without a question a member answers by what it knows itself
      success: [{ requestRange: { key: this.epochKey.name, countOnly: true } }],
      failure: entries.map(({ name }) => ({ requestRange: { key: name, keysOnly: true } })),
    });
    const isChanged = ({ modified }: Entry, at: number): boolean =>
      responses[at]?.responseRange?.kvs[0]?.modRevision !== modified;
    return new Set(succeeded ? [] : entries.filter(isChanged));
  }

  /** Gives up all places; what is held stays, because somebody may have its handle. */
  async shutdown(): Promise<void> {
    this.dueTimes.close();
    const states = [...this.all];
    const ends = states
      .filter(({ held, isOrphan }) => !held && !isOrphan)
      .map((claimState) => claimState.end());
    await within(this.clock, SHUTDOWN_TIMEOUT_MS, Promise.allSettled(ends)).catch(() => undefined);
    const held = new Set(states.flatMap(({ held: own, lease }) => (own && lease ? [lease] : [])));
    await within(this.clock, SHUTDOWN_TIMEOUT_MS, this.leases.stop(held)).catch(() => undefined);
    this.watches.close();
  }

  private *dues(): Iterable<Expiring> {
    yield* this.all;
    yield* this.lingering;
  }
}

/** Neither keys nor owners have spaces. */
function nameOf({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
