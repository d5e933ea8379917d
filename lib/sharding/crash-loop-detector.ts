import { identityOf } from '../core/lease/owner.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import type { HolderSnapshot } from '../spi/lock-backend.js';
import type { ShardSettings } from './shard-settings.js';

/** A crash loop is this many failed starts within `WINDOW_LEASES` times the duration of a lease. */
const MIN_FAILED_STARTS = 3;
const WINDOW_LEASES = 12;

/** An instance that has recently joined the group. */
interface Newcomer {
  readonly firstSeenMs: number;
  last: HolderSnapshot;
}

/**
 * Warns when instances keep crashing right after they have joined a shard group. Each keeps its quota until its lease
 * expires, so those shards get no work. The quota cannot leave them out: when the others release shards for a new member,
 * nothing tells it from a healthy one yet.
 */
export class CrashLoopDetector {
  /** The fencing tokens of the members at the last read. */
  private known: ReadonlySet<bigint> | undefined;
  private readonly newcomers = new Map<bigint, Newcomer>();
  private failedStartsMs: readonly number[] = [];
  private hasWarned = false;

  constructor(
    private readonly context: Pick<RuntimeContext, 'clock' | 'log'>,
    private readonly settings: ShardSettings,
  ) {}

  /** Call with the other members, each time that they are read. */
  observe(members: readonly HolderSnapshot[]): void {
    const nowMs = this.context.clock.now();
    const { leaseMs } = this.settings;
    const listed = new Set(members.map(({ fence }) => fence));
    for (const member of members) this.note(member, nowMs);
    this.known = listed;
    this.failedStartsMs = this.failedStartsMs.filter((atMs) => nowMs - atMs < WINDOW_LEASES * leaseMs);
    if (this.failedStartsMs.length === 0) this.hasWarned = false;
    for (const [fence, newcomer] of this.newcomers) {
      const isEstablished = nowMs - newcomer.firstSeenMs >= 2 * leaseMs;
      if (isEstablished || !listed.has(fence)) this.newcomers.delete(fence);
      if (!isEstablished && !listed.has(fence) && this.hasExpired(newcomer))
        this.onFailedStart(newcomer, nowMs);
    }
  }

  private note(member: HolderSnapshot, nowMs: number): void {
    const newcomer = this.newcomers.get(member.fence);
    if (newcomer) newcomer.last = member;
    else if (this.known && !this.known.has(member.fence))
      this.newcomers.set(member.fence, { firstSeenMs: nowMs, last: member });
  }

  /**
   * Tells a crash from a graceful exit, before which the lease is renewed in time. ZooKeeper and etcd always report a
   * lease's whole TTL, so no crash is recognized there.
   */
  private hasExpired({ last }: Newcomer): boolean {
    return last.expiresInMs < this.settings.leaseMs / 2;
  }

  private onFailedStart({ last }: Newcomer, nowMs: number): void {
    const { group, leaseMs } = this.settings;
    this.failedStartsMs = [...this.failedStartsMs, nowMs].slice(-MIN_FAILED_STARTS);
    if (this.hasWarned || this.failedStartsMs.length < MIN_FAILED_STARTS) return;
    this.hasWarned = true;
    this.context.log.warn(
      `Shards of "${group}" stay without a live owner, because instances keep dropping out right after they have joined, most recently ${identityOf(last.owner)}. Each keeps its share for up to ${leaseMs} ms. Fix or stop the instance that crashes after its start.`,
    );
  }
}
