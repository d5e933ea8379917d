/**
 * Describes a job that this process can run, however it was declared. The other folders see only this description, so
 * a new kind of job needs no changes there. The price is a few members that only some kinds use.
 */
import type { KeyKind } from '../../nest/discovery/guard-record.js';
import type { JobPlan, JobRules, RetryPolicy } from './job-plan.js';
import type { TimerStop } from './timer-stop.js';

export const JOB_PLACES = ['any', 'in-turn', 'least-busy'] as const;
/** The placement strategy that selects the instance for a tick. */
export type JobPlace = (typeof JOB_PLACES)[number];

/** A job's rules for retries, missed ticks, placement and dependencies. */
export interface JobPolicy {
  readonly retry?: RetryPolicy;
  /** Absent for the default, under which the latest tick runs if it is only a little late. */
  readonly misfire?: 'skip' | 'last' | 'all';
  readonly place?: JobPlace;
  /** The job that must complete first. */
  readonly after?: string;
  /** How long the lock of a tick is retained. */
  readonly keepMs?: number;
  /** The time limit of a run. */
  readonly atMostMs?: number;
  /** Set by `onCrash: 'retry'`: how long after a tick an instance that fired it may take over its lock. */
  readonly repeatsForMs?: number;
  /** The option as declared, for {@link rulesOf}. A stored job keeps it outside its policy. */
  readonly overlap?: string | undefined;
  /** Whether its method also has an exclusive `@Locked`. */
  readonly isLocked?: boolean;
  /** The way in which the key of that lock varies between runs. */
  readonly keyKind?: () => KeyKind;
}

export function rulesOf(policy: JobPolicy, defaultOverlap: string): JobRules {
  const { misfire, atMostMs, repeatsForMs, overlap = defaultOverlap } = policy;
  const retry = policy.retry ?? (repeatsForMs === undefined ? undefined : 'crash');
  return {
    ...(retry && { retry }),
    overlap,
    ...(misfire && { misfire }),
    ...(atMostMs !== undefined && { atMostMs }),
  };
}

/** Whether a run of a once-per-tick job would wait for, or be skipped because of, one that is in progress. */
export function excludesOwnRuns(job: JobDefinition): boolean {
  return hasOverlapLock(job) || job.policy.isLocked === true;
}

/** Whether the `overlap` of a once-per-tick job makes all its runs acquire one lock. */
export function hasOverlapLock({ policy, skipsWhileBusy }: JobDefinition): boolean {
  return (policy.overlap ?? (skipsWhileBusy ? 'skip' : 'allow')) !== 'allow';
}

/** The shard group of a job. */
export interface JobShards {
  readonly of: number;
  /** How long the shards of a crashed instance may stay without an owner. */
  readonly takeoverMs: number;
  /** The mask of the shards that this instance owns now. */
  owned(): bigint;
}

/** What the execution of a run needs to know of its job. */
export type RunnableJob = Pick<
  JobDefinition,
  'name' | 'plan' | 'sites' | 'policy' | 'isOncePerTick' | 'shards' | 'groupKey' | 'skipsWhileBusy'
>;

/** The label of a job's method, or the name of a registered job. */
export function siteOf({ name, sites }: RunnableJob): string {
  const [site = name] = sites;
  return site;
}

/** A job that this process can run. */
export interface JobDefinition {
  readonly name: string;
  /** The schedule that this process has for it. A change replaces the object. */
  readonly plan: JobPlan;
  /** The schedule in its decorator; absent for a registered job. */
  readonly declared?: JobPlan;
  /** The `name` given to `@Cron`, `@Interval` or `@Timeout`. */
  readonly timerName?: string | undefined;
  /** The labels that its guards use, such as `Reports.nightly`. An inherited guard uses the base class name. */
  readonly sites: ReadonlySet<string>;
  readonly policy: JobPolicy;
  /** The `atMost` of its `@Locked`, which also limits its runs. */
  readonly lockAtMostMs?: number | undefined;
  /** Whether its ticks are claimed with a lock. */
  readonly isOncePerTick: boolean;
  /** False for short intervals, whose records would cost too much. */
  readonly isRecorded: boolean;
  readonly shards?: JobShards;
  /** The lock that the leader, or the members of the shard group, hold. */
  readonly groupKey?: string;
  /** The election group of a leader-only job. */
  readonly election?: string | undefined;
  /** Whether its timer skips ticks during a run. */
  readonly skipsWhileBusy: boolean;
  /** Calls the method through its decorators. */
  call(): Promise<unknown>;
  /** False if it is leader-only and this instance is a follower. */
  isMine(): boolean;
  /** Whether its local timer was stopped; undefined until the timer is set. */
  isStopped(): boolean | undefined;
  /** Whether its timer is certainly running here. */
  isStarted(): boolean;
  /** The recent times in which its local timer was stopped, oldest first. */
  stops(): readonly TimerStop[];
  /** Whether a tick fell into a time in which its local timer was stopped, or into its `initialDelay`. */
  wasStopped(tickMs: number): boolean;
}
