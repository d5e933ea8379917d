/** Reads leaders and shard owners for the console. */
import { identityOf } from '../../core/lease/owner.js';
import type { ServerLocks } from '../../core/server/server-locks.js';
import { membersKey } from '../../sharding/shard-group.js';
import { indexesOf, SHARD_MAP_PREFIX } from '../../sharding/shard-map.js';
import { leaderKey, parseLeaderOwner } from '../../leadership/leadership-settings.js';
import type { Clock } from '../../common/time/clock.js';
import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import type { KeyIndex } from './key-index.js';
import type { ConsoleState, LeaderRow, ShardRow } from '../state.js';
import { grantTimeOf } from '../display-values.js';

const MAX_GROUPS = 50;
const BATCH = 100;
/** A leaderless group has no lock, but stays listed for this long. */
const RETENTION_MS = 600_000;
/**
 * An election with this many new terms in this time is unstable, provided that one process has led twice. A deployment
 * changes the leader as often, but never brings one back.
 */
const UNSTABLE = { terms: 4, withinMs: 300_000 };
/** A leadership or shard has no holder for a moment during every handoff. */
const VACANCY_MS = 10_000;
const LEADERS = leaderKey('-').slice(0, -1);

interface SeenTerm {
  readonly fence: bigint;
  readonly process: string;
  /** When its successor was first seen. */
  endedMs: number;
}

/** The elections and shards that have had no holder for longer than a handoff takes. */
export interface Vacancies {
  readonly elections: readonly string[];
  readonly shards: readonly { readonly name: string; readonly count: number }[];
}

/** Derives elections and shard groups from their locks in the key index. */
export class GroupReader {
  vacancies: Vacancies = { elections: [], shards: [] };
  private vacantSinceMs = new Map<string, number>();
  private readonly leaders = new Map<string, number>();
  private readonly sharded = new Map<string, number>();
  /** The highest shard count seen for each group. */
  private readonly sizes = new Map<string, number>();
  /** The recent terms of each election, oldest first. */
  private readonly terms = new Map<string, readonly SeenTerm[]>();
  private found: ReadonlyMap<string, LockSnapshot> = new Map();
  /** The identities of shard group members, by process token. */
  private members: ReadonlyMap<string, string> = new Map();

  constructor(
    private readonly locks: Pick<ServerLocks, 'inspectAll' | 'looksAtOnce'>,
    private readonly index: KeyIndex,
    private readonly clock: Clock,
  ) {}

  get problem(): string | undefined {
    const isTruncated = [LEADERS, SHARD_MAP_PREFIX].some(
      (prefix) => this.index.startingWith(prefix, MAX_GROUPS + 1).length > MAX_GROUPS,
    );
    return isTruncated ? `Only the first ${MAX_GROUPS} elections and shard groups are monitored.` : undefined;
  }

  /** @returns the number of server commands used */
  async poll(): Promise<number> {
    this.remember(this.leaders, LEADERS);
    this.remember(this.sharded, SHARD_MAP_PREFIX);
    const keys = [
      ...[...this.leaders.keys()].map((group) => LEADERS + group),
      ...[...this.sharded.keys()].flatMap((group) => [SHARD_MAP_PREFIX + group, membersKey(group)]),
    ];
    const found = new Map<string, LockSnapshot>();
    for (let at = 0; at < keys.length; at += BATCH)
      for (const snapshot of await this.locks.inspectAll(keys.slice(at, at + BATCH)))
        if (snapshot) found.set(snapshot.key, snapshot);
    this.found = found;
    this.countTerms();
    const members = [...this.sharded.keys()].flatMap((group) => found.get(membersKey(group))?.holders ?? []);
    this.members = new Map(members.map(({ owner }) => [processTokenOf(owner), identityOf(owner)]));
    this.findVacancies();
    return this.locks.looksAtOnce ? Math.ceil(keys.length / BATCH) : keys.length;
  }

  /**
   * Returns the identity of a holder or waiter. Leader owners also encode an address, and shard map owners a bitmap
   * instead.
   */
  nameOf(key: string, owner: string): string {
    if (key.startsWith(LEADERS)) return parseLeaderOwner(owner).identity;
    if (!key.startsWith(SHARD_MAP_PREFIX)) return identityOf(owner);
    return this.members.get(processTokenOf(owner)) ?? '?';
  }

  /** Leaders, candidates and shard group members, which are live even without job heartbeats. */
  get replicas(): ReadonlySet<string> {
    const leading = [...this.leaders.keys()].flatMap((group) => {
      const { holders = [], line = [] } = this.found.get(LEADERS + group) ?? {};
      const held = holders.filter(({ state }) => state === undefined).map(({ owner }) => owner);
      return [...held, ...line].map((owner) => parseLeaderOwner(owner).identity);
    });
    return new Set([...this.members.values(), ...leading]);
  }

  rows(nowMs: number): Pick<ConsoleState, 'leaders' | 'shards'> {
    const leaders = [...this.leaders.keys()].sort().map((group) => this.leaderOf(group, nowMs));
    const shards = [...this.sharded.keys()].sort().map((group) => this.shardsOf(group));
    return { ...(leaders.length > 0 && { leaders }), ...(shards.length > 0 && { shards }) };
  }

  private remember(groups: Map<string, number>, prefix: string): void {
    const nowMs = this.clock.now();
    for (const [group, seenMs] of groups) if (nowMs - seenMs > RETENTION_MS) groups.delete(group);
    for (const key of this.index.startingWith(prefix, MAX_GROUPS))
      groups.set(key.slice(prefix.length), nowMs);
  }

  private countTerms(): void {
    const nowMs = this.clock.now();
    for (const group of this.terms.keys()) if (!this.leaders.has(group)) this.terms.delete(group);
    for (const group of this.leaders.keys()) {
      const terms = this.terms.get(group)?.filter(({ endedMs }) => nowMs - endedMs < UNSTABLE.withinMs) ?? [];
      const [last, current] = [terms.at(-1), this.termOf(group)];
      if (current && current.fence !== last?.fence) {
        if (last) last.endedMs = nowMs;
        terms.push({ fence: current.fence, process: processTokenOf(current.owner), endedMs: Infinity });
      }
      this.terms.set(group, terms);
    }
  }

  private findVacancies(): void {
    const nowMs = this.clock.now();
    const before = this.vacantSinceMs;
    this.vacantSinceMs = new Map();
    const hasLasted = (id: string): boolean => {
      const sinceMs = before.get(id) ?? nowMs;
      this.vacantSinceMs.set(id, sinceMs);
      return nowMs - sinceMs >= VACANCY_MS;
    };
    const unownedOf = (group: string): unknown[] =>
      this.shardsOf(group).replicas.filter(
        (owner, index) => owner === null && hasLasted(`${index} ${group}`),
      );
    this.vacancies = {
      elections: [...this.leaders.keys()].filter(
        (group) => !this.termOf(group) && hasLasted(LEADERS + group),
      ),
      shards: [...this.sharded.keys()].map((name) => ({ name, count: unownedOf(name).length })),
    };
  }

  private termOf(group: string): HolderSnapshot | undefined {
    return this.found.get(LEADERS + group)?.holders.find(({ state }) => state === undefined);
  }

  private leaderOf(group: string, nowMs: number): LeaderRow {
    const lock = this.found.get(LEADERS + group);
    const leader = this.termOf(group);
    const candidates = (lock?.waiting ?? 0) + (leader ? 1 : 0);
    const terms = this.terms.get(group) ?? [];
    const recentTerms = terms.length - 1;
    const hasLedTwice = new Set(terms.map(({ process }) => process)).size < terms.length;
    const row = { group, candidates, ...(hasLedTwice && recentTerms >= UNSTABLE.terms && { recentTerms }) };
    if (!leader) return row;
    const { owner, fence } = leader;
    const sinceMs = grantTimeOf(fence, nowMs);
    const term = { leader: parseLeaderOwner(owner).identity, fence: String(fence) };
    return { ...row, ...term, ...(sinceMs !== undefined && { sinceMs }) };
  }

  private shardsOf(group: string): ShardRow {
    const owners = new Map<number, string>();
    const key = SHARD_MAP_PREFIX + group;
    for (const { owner } of this.found.get(key)?.holders ?? [])
      for (const index of indexesOf(owner)) owners.set(index, this.nameOf(key, owner));
    const size = Math.max(this.sizes.get(group) ?? 0, ...[...owners.keys()].map((index) => index + 1));
    this.sizes.set(group, size);
    return { group, replicas: Array.from({ length: size }, (_, index) => owners.get(index) ?? null) };
  }
}

/** Returns the part of an owner that is unique to one process start. */
function processTokenOf(owner: string): string {
  return /~([^~-]*)-[^-]*$/.exec(owner)?.[1] ?? owner;
}
