/** The interface through which decorators reach the jobs feature, which lies above them. */
import { enclosingScopes, markWorkSkipped } from '../../core/context/context.js';
import { findRequestScope } from '../../core/boundaries/request-scope.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { ScheduledCall } from '../internals/schedule.js';
import { manualCallAt, type ManualRefusal } from './manual-call.js';

/** The `reason` in the record of a run that a decorator has skipped. */
export type RefusalCode = 'guard' | 'overlap' | 'shutdown';

/** The reason why a call does not run. Logic reads the code; the sentence is for people. */
export interface Refusal extends Omit<ManualRefusal, 'key'> {
  /** Default: `guard`. */
  readonly code?: RefusalCode;
}

/** No job starts during shutdown. Stored records of 0.2 are recognized by this sentence. */
export const CLOSING: Refusal = { why: 'the application is closing', code: 'shutdown' };

/** A run that this instance has claimed, so no other instance will execute it. */
export interface ClaimedRun {
  /** Whether it is waiting for an inner lock. */
  isWaiting: boolean;
}

/** Some of a group's shards. Bit `i` of a mask stands for the shard with index `i`. */
export interface ShardSet {
  readonly of: number;
  readonly mask: bigint;
}

/** The permission to run a scheduled call here. */
export interface CallGrant {
  /** @param shards restricts it to some of the granted shards */
  readonly body: (shards?: bigint) => unknown;
  /** The permission has ended when all of these have aborted. */
  readonly signals?: readonly AbortSignal[];
  /** The id of the run's record derives from this key, so of the instances that share it, only one records a tick. */
  readonly exclusiveKey?: string | undefined;
  /** Aborts at the `atMost` of its lock, which then counts as that of the run. */
  readonly timeLimit?: AbortSignal | undefined;
  /** Whether later ticks cannot start while it lasts. */
  readonly blocksTicks?: boolean;
  /** The granted shards. `abandoned` returns those that were taken away from a run that watched them for that. */
  readonly shards?: ShardSet & { abandoned(run: object): bigint };
}

/** The rest of the pipeline, as an admission policy sees it. */
export interface AdmissionSteps<G = CallGrant> {
  /** The mask of the shards to leave out: those that have started this tick, or that the enclosing run does not have. */
  readonly excludedShards: bigint;
  /** Whether an outer decorator has started the run of a cron tick, which no other instance will then run. */
  readonly ownsTick?: boolean;
  /** Whether a cron timer is known to have made the call. If no instance runs such a tick, it is reported as missed. */
  readonly isTimed?: boolean;
  /** Whether the application itself has made the call during its bootstrap. */
  readonly isStartupCall?: boolean;
  /** Call if this instance may run the job. Records and executes the run, and resolves with the method's result. */
  enter(grant: G): Promise<unknown>;
  /**
   * Call if this instance may not run it because `key` is busy or unavailable. Usually another instance is running the
   * tick. But other code may hold the key, so the tick is remembered, and recorded as skipped if no run appears.
   */
  decline(key: string, why: string): void;
  /** Call if the work belongs to another instance. Set only for a listener or timer of a route, whose call runs nowhere. */
  readonly onWrongInstance?: ((why: string) => void) | undefined;
}

/** Decides whether this instance runs a scheduled call. Decorators differ only in this. */
export interface AdmissionPolicy<G = CallGrant> {
  /** The key that `skipped` events name. */
  key(): string;
  admit(steps: AdmissionSteps<G>): Promise<unknown>;
}

/** The steps for a call that belongs to no job. */
export const UNTRACKED: AdmissionSteps = {
  excludedShards: 0n,
  enter: async ({ body }) => body(),
  decline: () => undefined,
};

/** A leadership term, as the jobs of its group see it. */
export interface JobTerm {
  /** The key of the leader lock. */
  readonly key: string;
  /** Aborts at the end of the term. */
  readonly signal: AbortSignal;
  /** Whether the lock is still held, so that no other instance can be running the jobs. */
  isHeld(): boolean;
}

/** The ticks of a group's jobs during one term. */
export interface TermTicks {
  /** Leaves the ticks that have not started to the next leader. Call it before the release. Never rejects. */
  handOff(): Promise<void>;
}

/** Runs the scheduled calls of one lock service. */
export interface JobTracker {
  /** Passes a call through the pipeline. Shutdown waits for it. */
  run(call: ScheduledCall, admission: AdmissionPolicy): Promise<unknown>;
  /** Runs a request that holds the `@Locked` of a scheduled method. Absent without a job runtime. */
  serve?(call: ScheduledCall, grant: CallGrant): Promise<unknown>;
  /** Returns the claimed run that encloses the caller. */
  claimedRun(): ClaimedRun | undefined;
  /** Returns the tick of the enclosing run, unless a user has triggered it. Absent without a job runtime. */
  currentTick?(): Date | undefined;
  /** Marks the enclosing run as skipped, if `site` is one of its own guards. */
  markSkipped(site: string, why: string, code: RefusalCode): void;
  /** Runs the ticks that the previous leader has handed off. Returns undefined if the group has no jobs. */
  beginTerm?(term: JobTerm): TermTicks | undefined;
}

/** Keeps the once-per-key guards of a method from recording it as done, after another of its guards did not run it. */
export function markDeclined(site: string): void {
  for (const { lease, open } of enclosingScopes()) if (open) lease.observer?.onDeclined(site);
}

/** Reports a skipped call to the lock, message, route and run that enclose it, and as an event. */
export function skipCall(
  { shutdown, events }: RuntimeContext,
  jobs: Pick<JobTracker, 'markSkipped'>,
  refusal: Refusal & { readonly site: string; readonly key: string },
): undefined {
  const { site, key, why, code = 'guard' } = refusal;
  const manual = manualCallAt(site);
  if (manual) manual.refusal = code === 'overlap' ? { ...refusal, isBusy: true } : refusal;
  if (shutdown.closing.aborted) markWorkSkipped();
  findRequestScope()?.onSkip?.(site, why, code);
  jobs.markSkipped(site, why, code);
  markDeclined(site);
  events.alert({ type: 'skipped', key, site, why });
  return undefined;
}
