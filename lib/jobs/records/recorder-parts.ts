import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { BlockedTicks } from './blocked-ticks.js';
import type { DeclinedTicks } from './declined-ticks.js';
import type { JobLogClient } from './job-log-client.js';
import type { LocalShardRuns } from './local-shard-runs.js';
import type { Membership } from './membership.js';
import type { RecordClaims } from './record-claims.js';
import type { ScheduleReconciler } from './schedule-reconciler.js';
import type { StartQueue } from './start-queue.js';
import type { StoredRun } from './state/job-data.js';
import type { RecordWriter } from './record-writer.js';

/** Receives final failures and state changes of runs. */
export interface RunListener {
  failed(job: string, run: StoredRun, stack?: string): void;
  /** A run has ended or was queued, so another may be due. */
  changed(job: JobDefinition): void;
  /** The schedule in force may have changed. */
  reconciled(job: JobDefinition): void;
}

/** The components that the start and the end of a run share. */
export interface RecorderParts {
  readonly context: RuntimeContext;
  readonly listener: RunListener;
  readonly replica: string;
  readonly logs: JobLogClient;
  readonly writer: RecordWriter;
  readonly membership: Membership;
  readonly schedules: ScheduleReconciler;
  readonly claims: RecordClaims;
  readonly declined: DeclinedTicks;
  readonly shardRuns: LocalShardRuns;
  readonly blocked: BlockedTicks;
  readonly starts: StartQueue;
}
