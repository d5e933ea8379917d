import type { LockSnapshot } from '../spi/lock-backend.js';
import { errorMessage, LockTimeoutError, LockUnavailableError } from '../common/errors.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import { pause, settledWithin } from '../common/timeouts.js';
import { ShardMap } from './shard-map.js';
import { quota, type ShardSettings } from './shard-settings.js';
import { OwnedShard } from './shard.js';

/** So many are taken before another look at who is there: of replicas that start together the first takes no more. */
const MOST_AT_ONCE = 32;
/** So many that turn out to have an owner are tried in one look; in the next one, eight times as many. */
const MOST_BUSY = 32;

/** What one replica has to do. */
interface Share {
  readonly shards: number;
  /** From 0 to 1, its place among all by age. */
  readonly place: number;
}

/**
 * The part of one replica in the shards of a group.
 *
 * Every replica holds a shared lock on the group, so that the holders of that lock are the replicas that live, in the
 * order of their fences: the order in which they came. From their number and its own place each knows its share, without
 * anybody to lead: it gives back what is above it, and takes free shards up to it. Each shard is an exclusive lock, so
 * whatever the replicas believe of one another, none has two owners.
 */
export class ShardGroup {
  private readonly shards = new Map<number, OwnedShard>();
  private readonly closing = new AbortController();
  private readonly map: ShardMap;
  private membership: HeldLease | undefined;
  private firstLook: Promise<void> | undefined;
  private living: Promise<void> | undefined;
  private readonly giving = new Set<Promise<void>>();
  private warned = '';
  /** How many looks in a row have found too little. */
  private wanting = 0;

  constructor(
    private readonly runner: GuardRunner,
    private readonly inspect: (key: string) => Promise<LockSnapshot | null>,
    readonly settings: ShardSettings,
  ) {
    this.map = new ShardMap(runner, inspect, settings);
  }

  /** Those that this replica owns, by the clock as it is now. */
  get owned(): readonly OwnedShard[] {
    return [...this.shards.values()].filter(({ owned }) => owned).sort((a, b) => a.index - b.index);
  }

  /** Resolves after the first look at who is there. */
  start(): Promise<void> {
    this.firstLook ??= this.look();
    this.living ??= this.live(this.firstLook);
    return this.firstLook;
  }

  /** Gives everything back, so that the others can have it at once. */
  async close(): Promise<void> {
    this.closing.abort();
    await this.living;
    await this.leave();
  }

  private async live(firstLook: Promise<void>): Promise<void> {
    const { signal } = this.closing;
    const { clock } = this.runner;
    const { lookMs } = this.settings;
    await firstLook;
    // replicas that start together look at moments of their own
    for (let pauseMs = this.runner.spread(lookMs); !signal.aborted; pauseMs = lookMs) {
      await pause(clock, pauseMs, signal);
      await this.look();
    }
  }

  private async look(): Promise<void> {
    if (this.closing.signal.aborted) return;
    try {
      await this.balance();
      this.warned = '';
    } catch (error) {
      this.warn(error);
    }
  }

  /** One look at who is there, and what follows from it. */
  private async balance(): Promise<void> {
    for (const shard of this.shards.values()) if (!shard.owned) this.giveAway(shard);
    let isUnderWay = true;
    while (isUnderWay) {
      const share = await this.share();
      if (this.closing.signal.aborted || share === undefined) return;
      for (const shard of this.owned.slice(share.shards)) this.giveAway(shard);
      isUnderWay = await this.take(share);
      await this.map.tell(this.owned.map(({ index }) => index));
    }
  }

  /** How many shards are ours; undefined when we were not counted. */
  private async share(): Promise<Share | undefined> {
    const { group, shards, ttlMs } = this.settings;
    const key = membersKey(group);
    if (!this.membership?.held) {
      await this.membership?.[Symbol.asyncDispose]();
      this.membership = undefined;
      this.membership = await this.runner.contest(key, {
        mode: 'shared',
        ttl: ttlMs,
        wait: 0,
        pattern: key,
      });
    }
    const { fence } = this.membership;
    const holders = (await this.inspect(key))?.holders ?? [];
    if (!holders.some((holder) => holder.fence === fence)) return undefined;
    const older = holders.filter((holder) => holder.fence < fence).length;
    return { shards: quota(shards, older, holders.length), place: older / holders.length };
  }

  /**
   * Takes free shards. Each replica begins at its own place among them, so that those who come together do not want the
   * same. True when the share may have changed meanwhile.
   */
  private async take(share: Share): Promise<boolean> {
    if (this.shards.size >= share.shards) {
      this.wanting = 0;
      return false;
    }
    const free = (await this.map.free()).filter((index) => !this.shards.has(index));
    const place = this.wanting === 0 ? share.place : this.runner.random();
    const start = Math.floor(place * free.length);
    const mostBusy = MOST_BUSY * 8 ** this.wanting;
    let taken = 0;
    let busy = 0;
    for (const index of [...free.slice(start), ...free.slice(0, start)]) {
      if (this.closing.signal.aborted) return false;
      if (await this.tryToTake(index)) taken++;
      else busy++;
      if (this.shards.size >= share.shards || taken === MOST_AT_ONCE) return true;
      if (busy === mostBusy) break;
    }
    this.wanting++;
    return false;
  }

  private async tryToTake(index: number): Promise<boolean> {
    const { group, shards, ttlMs } = this.settings;
    try {
      const options = { ttl: ttlMs, wait: 0, pattern: `shard:${group}:<index>` };
      const lease = await this.runner.contest(shardKey(group, index), options);
      this.shards.set(index, new OwnedShard(index, shards, group, lease));
      return true;
    } catch (error) {
      if (!(error instanceof LockTimeoutError)) throw error;
      return false;
    }
  }

  /** The work on it has to end first, within bounds, also when the lock is lost: we may be who takes it again. */
  private giveAway(shard: OwnedShard): void {
    const { clock } = this.runner;
    if (shard.leaving) return;
    shard.leaving = true;
    const leave = async (): Promise<void> => {
      await settledWithin(clock, this.settings.handoverMs, shard.vacate());
      await shard.giveBack();
      this.shards.delete(shard.index);
    };
    const leaving = leave().finally(() => this.giving.delete(leaving));
    this.giving.add(leaving);
  }

  private async leave(): Promise<void> {
    for (const shard of this.shards.values()) this.giveAway(shard);
    await Promise.all(this.giving);
    await this.map.tell([]);
    await this.membership?.[Symbol.asyncDispose]();
  }

  /** A server that is away is away for many looks. */
  private warn(error: unknown): void {
    const message = errorMessage(error);
    if (message === this.warned) return;
    this.warned = message;
    const what =
      error instanceof LockUnavailableError ? 'could not be rebalanced' : 'hit an unexpected error';
    this.runner.warn(`The shards of "${this.settings.group}" ${what}; retrying: ${message}`, error);
  }
}

/** The lock that all replicas of a group share. */
export function membersKey(group: string): string {
  return `shards:${group}`;
}

function shardKey(group: string, index: number): string {
  return `shards:${group}/${index}`;
}
