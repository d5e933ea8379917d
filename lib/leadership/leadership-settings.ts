/** Election settings with their defaults and validation, and the format of leader keys and owner ids. */
import { durationMs, type Duration } from '../common/input/duration.js';
import { LockConfigurationError, show } from '../common/errors/errors.js';
import { deadlineOf } from '../core/lease/held-lock.js';
import { assertKnownKeys, readOptions, flag } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { outlastingDeadlineMs, type FailoverSettings } from '../spi/failover.js';

/** Election settings of one group. Requires `ttl > renewDeadline > retry × 1.2`. */
export interface ElectionSettings {
  /** Whether this instance can be elected. A non-candidate can still observe the leader. Default true. */
  readonly candidate?: boolean;
  /**
   * Lease duration: how long an unresponsive leader blocks a new election. Default '15s'. If `renewDeadline` is unset
   * too, both are lengthened by the part of `failoverTime` above 5 s.
   */
  readonly ttl?: Duration;
  /** A leader steps down this long after sending its last confirmed renewal. Default: two thirds of `ttl`. */
  readonly renewDeadline?: Duration;
  /**
   * The interval for renewals and leader polling, and the delay before rejoining after a resignation.
   * Default: a fifth of `renewDeadline`.
   */
  readonly retry?: Duration;
  /**
   * How long stepping down waits for running guarded methods, and again for `@OnDeposed`, before releasing the
   * lock. Default: `ttl` minus `renewDeadline`, and at most 10 minutes.
   *
   * A value above the default does not help if the leader's renewals fail, because its lock then expires first.
   */
  readonly stepDownTimeout?: Duration;
}

/** Election settings for all groups. */
export interface LeadershipSettings extends ElectionSettings {
  /**
   * The address advertised in `whoLeads` and `NotLeaderError`: a URL without a query, or any string of
   * letters, digits and `_ . : @ / -`. At most 92 characters together with `identity`.
   */
  readonly address?: string;
  /** Overrides by group name. Elections for these groups start at bootstrap. */
  readonly groups?: Readonly<Record<string, ElectionSettings>>;
}

/** Validated settings with defaults applied. */
export interface ResolvedElection {
  readonly candidate: boolean;
  readonly ttlMs: number;
  readonly retryMs: number;
  /** The lease time that remains at the renew deadline. */
  readonly marginMs: number;
  readonly stepDownMs: number;
}

const TTL = { minMs: 100, maxMs: 86_400_000 };
const INTERVAL = { minMs: 5, maxMs: 86_400_000 };
const STEP_DOWN = { minMs: 0, maxMs: 600_000 };
const GROUP_NAMES = optionNames<ElectionSettings>({
  candidate: true,
  ttl: true,
  renewDeadline: true,
  retry: true,
  stepDownTimeout: true,
});
const NAMES: ReadonlySet<string> = new Set([
  ...GROUP_NAMES,
  ...optionNames<Omit<LeadershipSettings, keyof ElectionSettings>>({ address: true, groups: true }),
]);
/** The minimum of `renewDeadline / retry`; less leaves no room for a late renewal. */
const MIN_DEADLINE_RATIO = 1.2;
/** The 128 characters of an owner id, minus its unique suffix. */
const MAX_NAME_LENGTH = 93;

export const DEFAULT_GROUP = 'default';

/** The settings of all groups, validated at startup before any election. */
export class ElectionConfig {
  /**
   * The prefix of the leader lock's owner id: `identity` or `identity/address`. A separate key for the address could be
   * missing or belong to another leader.
   */
  readonly candidateName: string;
  /** The groups named in the settings. */
  readonly groups: readonly string[];
  private readonly defaults: ElectionSettings;
  private readonly overrides: Readonly<Record<string, ElectionSettings>>;

  /** @throws LockConfigurationError if a setting is invalid */
  constructor(
    settings: LeadershipSettings,
    identity: string,
    private readonly failover: FailoverSettings = {},
  ) {
    const { address, groups = {}, ...defaults } = readOptions('leadership setting', settings, NAMES);
    this.candidateName = candidateName(identity, address);
    this.defaults = defaults;
    this.overrides = checkGroups(groups);
    this.groups = Object.keys(groups);
    resolveElection(defaults, 'leadership');
    for (const group of this.groups) this.forGroup(group);
  }

  /** @throws LockConfigurationError if the name is invalid */
  forGroup(group: string): ResolvedElection {
    const own = Object.hasOwn(this.overrides, checkGroup(group)) ? this.overrides[group] : {};
    const settings = { ...this.defaults, ...own };
    const election = resolveElection(settings, `leadership of "${group}"`);
    if (settings.ttl !== undefined || settings.renewDeadline !== undefined) return election;
    // the renew deadline moves with the TTL, while renewals and stepping down keep their pace
    return { ...election, ttlMs: outlastingDeadlineMs(election.ttlMs, this.failover) };
  }
}

/** The key of the lock that a leader holds. */
export function leaderKey(group: string): string {
  return `leader:${checkGroup(group)}`;
}

/** @throws LockConfigurationError if the name is invalid */
export function checkGroup(group: unknown): string {
  if (typeof group === 'string' && /^[\w.:@/-]{1,100}$/.test(group)) return group;
  throw new LockConfigurationError(
    `The name of a group is ${show(group)}; expected 1 to 100 letters, digits or any of _ . : @ / -`,
  );
}

/** Extracts the identity and address from a leader's owner id. */
export function parseLeaderOwner(owner: string): { identity: string; address: string | undefined } {
  const name = owner.slice(0, owner.lastIndexOf('~'));
  const slash = name.indexOf('/');
  if (slash < 0) return { identity: name, address: undefined };
  return { identity: name.slice(0, slash), address: name.slice(slash + 1) };
}

function checkGroups(groups: unknown): Readonly<Record<string, ElectionSettings>> {
  if (typeof groups !== 'object' || groups === null || Array.isArray(groups)) {
    throw new LockConfigurationError(
      `groups of leadership is ${show(groups)}; expected an object such as { reports: { ttl: '5s' } }.`,
    );
  }
  for (const settings of Object.values(groups)) assertKnownKeys('setting of a group', settings, GROUP_NAMES);
  return groups as Readonly<Record<string, ElectionSettings>>;
}

function candidateName(identity: string, address: unknown): string {
  if (address === undefined) return identity;
  if (typeof address !== 'string' || !/^[A-Za-z0-9_.:@/-]+$/.test(address)) {
    throw new LockConfigurationError(
      `address of leadership is ${show(address)}; expected letters, digits or any of _ . : @ / - (a URL without a query).`,
    );
  }
  const name = `${identity}/${address}`;
  if (name.length <= MAX_NAME_LENGTH) return name;
  throw new LockConfigurationError(
    `address of leadership (${address.length} characters) and identity (${identity.length}) are together longer than ${MAX_NAME_LENGTH - 1}; shorten one of them.`,
  );
}

function resolveElection(settings: ElectionSettings, label: string): ResolvedElection {
  const { ttl = 15_000 } = settings;
  const candidate = flag(`candidate of ${label}`, settings.candidate, true);
  const ttlMs = durationMs(`ttl of ${label}`, ttl, TTL);
  const { renewDeadline = Math.round((ttlMs * 2) / 3) } = settings;
  const renewDeadlineMs = durationMs(`renewDeadline of ${label}`, renewDeadline, INTERVAL);
  const { retry = Math.max(INTERVAL.minMs, Math.round(renewDeadlineMs / 5)) } = settings;
  const retryMs = durationMs(`retry of ${label}`, retry, INTERVAL);
  const marginMs = deadlineOf(0, ttlMs) - renewDeadlineMs;
  if (marginMs <= 0) {
    throw new LockConfigurationError(
      `renewDeadline of ${label} (${renewDeadlineMs} ms) is not shorter than its ttl (${ttlMs} ms) minus a clock drift margin of 1% and 2 ms, so two instances could lead at once. Set it to about two thirds of ttl.`,
    );
  }
  if (renewDeadlineMs <= retryMs * MIN_DEADLINE_RATIO) {
    throw new LockConfigurationError(
      `renewDeadline of ${label} (${renewDeadlineMs} ms) leaves no room for a late renewal: it must be longer than ${MIN_DEADLINE_RATIO} times retry (${retryMs} ms). Make it several times as long.`,
    );
  }
  const { stepDownTimeout = Math.min(Math.round(marginMs), STEP_DOWN.maxMs) } = settings;
  const stepDownMs = durationMs(`stepDownTimeout of ${label}`, stepDownTimeout, STEP_DOWN);
  return { candidate, ttlMs, retryMs, marginMs, stepDownMs };
}
