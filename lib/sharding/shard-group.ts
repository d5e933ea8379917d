/** Balances the shards of one group across instances, without a coordinator. */
import type { LeaseSource } from '../runtime/lease-source.js';
import { onceAborted } from '../common/async/abort.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { errorMessage, LockTimeoutError, LockUnavailableError } from '../common/errors/errors.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import { pause, finishedWithin } from '../common/time/timeouts.js';
import type { GroupWork } from '../runtime/group-work.js';
import { CrashLoopDetector } from './crash-loop-detector.js';
import { activeMembers, memberIdentity } from './shard-members.js';
import { ShardMap } from './shard-map.js';
import { quota, type ShardSettings } from './shard-settings.js';
import { OwnedShard } from './shard.js';
import { withJitter } from '../common/time/backoff.js';

/**
 * Membership is read again after this many acquisitions, so that the first of several starting instances does not take
 * all shards.
 */
const ACQUIRE_BATCH_SIZE = 32;
/** A rebalance gives up after this many owned shards. The limit grows eightfold after each incomplete rebalance. */
const MAX_BUSY_ATTEMPTS = 32;

/** One instance's quota. */
interface Share {
  readonly shards: number;
  /** Its rank by join time, from 0 to 1. */
  readonly rank: number;
  /** The number of instances that share the shards. */
  readonly members: number;
}

/**
 * Manages this instance's shards in a group.
 *
 * Every instance holds a shared lock on the group, so its holders are the live instances, and their fencing tokens give
 * the join order. Each instance computes its quota from their number and its rank, releases excess shards and acquires
 * free ones. A shard is an exclusive lock, so it never has two owners, even if instances disagree on the membership.
 *
 * Shards of different counts cover the same rows. Each member therefore names its count, and gets shards only if no older
 * member has another one. A member sees all older ones, so two counts never have owners at once.
 *
 * Instances whose timers are stopped hold another lock instead, and share the shards only while the group has no member.
 */
export class ShardGroup {
  private readonly shards = new Map<number, OwnedShard>();
  private readonly closing = new AbortController();
  private readonly map: ShardMap;
  private readonly crashes: CrashLoopDetector;
  private membership: HeldLease | undefined;
  private isIdle = false;
  private isWaiting = false;
  private firstPoll: Promise<void> | undefined;
  private hasPolled = false;
  /** Whether the shutdown has taken shards from this instance. */
  hasGivenUpShards = false;
  private loop: Promise<void> | undefined;
  private readonly releases = new Set<Promise<void>>();
  private lastWarning = '';
  private overranAtMs = -Infinity;
  /** The number of consecutive rebalances that ended below the quota. */
  private shortfalls = 0;

  constructor(
    private readonly context: RuntimeContext,
    private readonly leases: LeaseSource,
    readonly settings: ShardSettings,
    private readonly work: GroupWork,
  ) {
    this.map = new ShardMap(leases, settings);
    this.crashes = new CrashLoopDetector(context, settings);
  }

  /** The shards whose leases are valid now. */
  get owned(): readonly OwnedShard[] {
    return [...this.shards.values()].filter(({ owned }) => owned).sort((a, b) => a.index - b.index);
  }

  /** True until the first rebalance has ended, with or without success. */
  get isStarting(): boolean {
    return !this.hasPolled;
  }

  /** Resolves after the first rebalance. */
  start(): Promise<void> {
    this.firstPoll ??= this.poll();
    this.loop ??= this.runLoop(this.firstPoll);
    return this.firstPoll;
  }

  /** Releases all shards, so that other instances need not wait for their expiry. */
  async close(): Promise<void> {
    this.closing.abort();
    await this.loop;
    await this.leave();
  }

  private async runLoop(firstPoll: Promise<void>): Promise<void> {
    const { signal } = this.closing;
    const { clock } = this.context;
    const { pollIntervalMs } = this.settings;
    await firstPoll;
    // jitter separates instances that start together
    for (let delayMs = withJitter(pollIntervalMs); !signal.aborted; delayMs = pollIntervalMs) {
      await pause(clock, delayMs, signal);
      await this.poll();
    }
  }

  private async poll(): Promise<void> {
    if (this.closing.signal.aborted) return;
    try {
      await this.balance();
      this.lastWarning = '';
    } catch (error) {
      this.warn(error);
    }
    this.hasPolled = true;
  }

  /** Reads the membership, then releases or acquires shards to meet the quota. */
  private async balance(): Promise<void> {
    for (const shard of this.shards.values()) if (shard.isLost) this.release(shard);
    const stopped = this.work.unreportedStops();
    let hasMore = true;
    while (hasMore) {
      const share = await this.share();
      // Those that ended with the membership stay until the server responds, so that an outage reports them as lost.
      for (const shard of this.shards.values()) if (!shard.owned) this.release(shard);
      if (this.closing.signal.aborted || share === undefined) return;
      if (share.shards > 0 && share.members > 1) {
        this.warnOfStoppedTimers(stopped.splice(0));
        this.warnOfMissingScheduler();
      }
      for (const shard of this.owned.slice(share.shards)) this.release(shard);
      hasMore = await this.acquireShards(share);
      await this.map.publish(this.owned.map(({ index }) => index));
    }
  }

  /** Returns undefined if this instance is not listed as a member. */
  private async share(): Promise<Share | undefined> {
    const { group, shards } = this.settings;
    const wasIdle = this.isIdle;
    // a run that is still in progress keeps its shards
    this.isIdle = this.work.isIdle && (wasIdle || !this.work.hasCalls);
    const key = this.isIdle ? idleMembersKey(group) : membersKey(group);
    if (!this.membership?.held || this.isIdle !== wasIdle) {
      await this.membership?.[Symbol.asyncDispose]();
      this.membership = undefined;
      this.membership = await this.acquireMembership(key);
    }
    const { fence } = this.membership;
    const members = this.isIdle ? (await this.leases.inspect(membersKey(group)))?.holders.length : 0;
    if (members) return { shards: 0, rank: 0, members };
    const holders = (await this.leases.inspect(key))?.holders ?? [];
    if (!holders.some((holder) => holder.fence === fence)) return undefined;
    this.crashes.observe(holders.filter((holder) => holder.fence !== fence));
    const active = activeMembers(holders, shards);
    const older = active.findIndex((holder) => holder.fence === fence);
    this.noteWait(older < 0);
    if (older < 0) return { shards: 0, rank: 0, members: active.length };
    return {
      shards: quota(shards, older, active.length),
      rank: older / active.length,
      members: active.length,
    };
  }

  /** Instances with another count start when this lock is gone, so its loss ends the shards too. */
  private async acquireMembership(key: string): Promise<HeldLease> {
    const { shards, leaseMs } = this.settings;
    const options = { mode: 'shared', ttl: leaseMs, wait: 0, pattern: key } as const;
    const lease = await this.leases.acquire(key, options, {
      identity: memberIdentity(this.context.identity, shards),
    });
    onceAborted(lease.guardSignal, () => {
      const { loss } = lease;
      if (loss) for (const shard of this.shards.values()) shard.revoke(loss);
    });
    return lease;
  }

  /** Logs once that this instance waits for the members with another count. That is normal in a deployment. */
  private noteWait(isWaiting: boolean): void {
    const { group, shards } = this.settings;
    if (isWaiting && !this.isWaiting)
      nestLogSink('ShardService').log(
        `This instance divides "${group}" into ${shards} shards, and gets none until the older instances with another count have exited.`,
      );
    this.isWaiting = isWaiting;
  }

  /**
   * Acquires free shards, starting at an offset given by the rank to avoid contention. Returns true if the quota should
   * be read again.
   */
  private async acquireShards(share: Share): Promise<boolean> {
    if (this.shards.size >= share.shards) {
      this.shortfalls = 0;
      return false;
    }
    const free = (await this.map.free()).filter((index) => !this.shards.has(index));
    const rank = this.shortfalls === 0 ? share.rank : Math.random();
    const start = Math.floor(rank * free.length);
    const maxBusy = MAX_BUSY_ATTEMPTS * 8 ** this.shortfalls;
    let acquired = 0;
    let busy = 0;
    for (const index of [...free.slice(start), ...free.slice(0, start)]) {
      if (this.closing.signal.aborted) return false;
      if (await this.tryAcquire(index)) acquired++;
      else busy++;
      if (this.shards.size >= share.shards || acquired === ACQUIRE_BATCH_SIZE) return true;
      if (busy === maxBusy) break;
    }
    this.shortfalls++;
    return false;
  }

  private async tryAcquire(index: number): Promise<boolean> {
    const { group, shards, leaseMs } = this.settings;
    try {
      const options = { ttl: leaseMs, wait: 0, pattern: `shard:${group}:<index>` };
      const lease = await this.leases.acquire(shardKey(group, index), options);
      this.shards.set(index, new OwnedShard(index, shards, group, lease));
      return true;
    } catch (error) {
      if (!(error instanceof LockTimeoutError)) throw error;
      return false;
    }
  }

  /**
   * Waits a bounded time for its work to stop, even if the lock is lost, because this instance may reacquire the shard.
   */
  private release(shard: OwnedShard): void {
    const { clock, shutdown } = this.context;
    const key = membersKey(this.settings.group);
    if (shard.isReleasing) return;
    shard.isReleasing = true;
    const leave = async (): Promise<void> => {
      const hasStopped = await finishedWithin(clock, this.settings.handoffTimeoutMs, shard.vacate());
      if (!hasStopped && !shutdown.awaitedRuns.has(key)) this.warnOfOverrun();
      await shutdown.awaitedRuns.runAfter(() => shard.release(), key);
      this.shards.delete(shard.index);
    };
    const leaving = leave().finally(() => this.releases.delete(leaving));
    this.releases.add(leaving);
  }

  private async leave(): Promise<void> {
    this.hasGivenUpShards ||= this.shards.size > 0;
    for (const shard of this.shards.values()) this.release(shard);
    await Promise.all(this.releases);
    await this.context.shutdown.awaitedRuns.runAfter(async () => {
      await this.map.publish([]);
      await this.membership?.[Symbol.asyncDispose]();
    }, membersKey(this.settings.group));
  }

  private warnOfStoppedTimers(sites: readonly string[]): void {
    this.work.markReported(sites);
    for (const site of sites)
      this.context.log.warn(
        `${site} does not run for the shards of this instance: its timer is stopped here, and this instance keeps its shards of "${this.settings.group}" for other work. Give the method a group of its own, or use JobService.pause to stop it everywhere.`,
      );
  }

  private warnOfMissingScheduler(): void {
    const sites = this.work.withoutScheduler;
    if (sites.size === 0) return;
    this.context.log.warn(
      `No scheduler runs ${[...sites].join(', ')} for the shards of "${this.settings.group}" that this instance owns. A direct call or ShardService.join() makes an instance a member: use them only on instances with a scheduler, or give the methods a group of their own.`,
    );
    sites.clear();
  }

  /** Logs the shards that move together once. */
  private warnOfOverrun(): void {
    const { clock, log } = this.context;
    const { group, handoffTimeoutMs } = this.settings;
    if (clock.now() - this.overranAtMs < handoffTimeoutMs) return;
    this.overranAtMs = clock.now();
    log.warn(
      `Work on the shards of "${group}" has not stopped within ${handoffTimeoutMs} ms of their signal, so it can overlap their next owner. Stop the work when the signal aborts, or increase ttl.`,
    );
  }

  /** Logs a repeated error once, because an outage spans many polls. */
  private warn(error: unknown): void {
    const message = errorMessage(error);
    if (message === this.lastWarning) return;
    this.lastWarning = message;
    const what =
      error instanceof LockUnavailableError ? 'could not be rebalanced' : 'hit an unexpected error';
    this.context.log.warn(`The shards of "${this.settings.group}" ${what}; retrying: ${message}`, error);
  }
}

/** The lock that all instances of a group share. */
export function membersKey(group: string): string {
  return `shards:${group}`;
}

function idleMembersKey(group: string): string {
  return `shards:${group}/~idle`;
}

function shardKey(group: string, index: number): string {
  return `shards:${group}/${index}`;
}
