import type { JobPlan, Order } from './records/job-entry.js';

export const JOB_PLACES = ['any', 'in-turn', 'least-busy'] as const;
/** The placement strategy that selects the replica for a tick. */
export type JobPlace = (typeof JOB_PLACES)[number];

/** What follows from the end of a run, and from ticks without one. */
export interface JobPolicy {
  readonly retry?: { readonly times: number; readonly backoffMs: number };
  readonly misfire: 'skip' | 'last' | 'all';
  readonly place?: JobPlace;
  /** The job whose run has to be done first. */
  readonly after?: string;
  /** How long a run may take. */
  readonly atMostMs?: number;
  /** For so long after its tick, another replica does a run again whose replica died, by the lock of the tick. */
  readonly repeatsForMs?: number;
}

/** A job that this process can run. */
export interface KnownJob {
  readonly name: string;
  /** The schedule that this process has for it. A change replaces the object. */
  readonly plan: JobPlan;
  /** The schedule in its decorator; absent for a registered job. */
  readonly declared?: JobPlan;
  /** What its guards call the method, as `Reports.nightly`; one that was inherited has the name of its first class. */
  readonly sites: ReadonlySet<string>;
  readonly policy: JobPolicy;
  /** Whether each of its ticks has one run, over all replicas. */
  readonly isOncePerTick: boolean;
  /** Whether its runs are written down; what runs every other second would cost more than it tells. */
  readonly isRecorded: boolean;
  /** Why nobody may ask for a run of it; undefined when that is possible. */
  readonly refusal?: string;
  /** Calls the method, with all that guards it. */
  call(): Promise<unknown>;
  /** Whether a run could begin here: not where somebody else leads. */
  isMine(): boolean;
  /** Whether nothing fires it here any more, though it has a schedule; undefined before its timer is set. */
  isStopped(): boolean | undefined;
  /** Whether its timer leaves out the ticks that come during a run. */
  readonly skipsWhileBusy: boolean;
  /** Whether its timer is certainly running here. */
  isStarted(): boolean;
  /** The lock under which a run works. */
  keyOf(order: Pick<Order, 'tickMs' | 'cause' | 'attempt'>): string;
}
