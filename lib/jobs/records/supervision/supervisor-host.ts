import type { JobTelemetry } from '../../../runtime/job-telemetry.js';
import type { RuntimeContext } from '../../../runtime/runtime-context.js';
import type { LockSnapshot } from '../../../spi/lock-backend.js';
import type { JobDefinition } from '../../definitions/job-definition.js';
import type { JobRegistry } from '../../definitions/job-registry.js';
import type { RunRequest } from '../../definitions/run-request.js';
import type { RunScope } from '../../run-scope.js';
import type { JobScheduler } from '../../schedule/job-scheduler.js';
import type { StoredRun } from '../state/job-data.js';
import type { UnreportedFailure } from '../state/unreported-state.js';

/** What supervision needs from the rest of the job runtime. */
export interface SupervisorHost {
  readonly context: RuntimeContext;
  readonly telemetry: JobTelemetry;
  readonly registry: JobRegistry;
  readonly scheduler: JobScheduler;
  /** The runs in progress in this process. */
  readonly running: ReadonlyMap<RunScope, { readonly job: { readonly name: string } }>;
  inspect(key: string): Promise<LockSnapshot | null>;
  /** Starts a pending run, unless another instance does so first. Never rejects. */
  runRequested(job: JobDefinition, order: RunRequest, shards?: bigint): Promise<void>;
  /** The job's oldest tick that this instance is still claiming; Infinity if there is none. */
  oldestClaimMs(job: string): number;
  /** Keeps other instances from taking over a tick's lock. Returns false if one already has. */
  retireTick(job: JobDefinition, tickMs: number): Promise<boolean>;
  /** Called after each heartbeat. Never rejects. */
  onHeartbeat(): Promise<void>;
  /** Reports a final failure, or a due tick without a run. */
  reportFailure(job: string, run: StoredRun): void;
  /** Reports a failure whose retry was dropped. */
  reportDropped(failure: UnreportedFailure): void;
  /** Whether an `@OnJobFailed` method of this process matches a job. */
  hasListener(job: string, handler: string | undefined): boolean;
}
