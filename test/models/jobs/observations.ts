/** Everything that the oracle knows of a simulation, all of it visible to a user. */
import type { JobRecord } from 'nestjs-interlock';
import { timeOf } from './calendar.js';
import { intersect, type Span } from './timeline.js';

export type Attempt = Pick<JobRecord, 'id' | 'job' | 'tick' | 'cause' | 'attempt' | 'shards'>;
export type Skip = Attempt &
  Pick<JobRecord, 'startedAt' | 'error' | 'reason'> &
  Partial<Pick<JobRecord, 'endedAt'>>;

/** One call of a job's method or handler. */
export interface Execution extends Span, Attempt {
  readonly instance: string;
  readonly data?: unknown;
  /** When its signal aborted because of `atMost`. */
  limitMs?: number;
  /** When its signal aborted for any reason. */
  abortedMs?: number;
  abortReason?: string;
  /** `stopped`: by the shutdown of its instance. */
  ending: 'running' | 'returned' | 'threw' | 'stopped' | 'crashed';
}

/** A time in which ticks may be lost. `instances` cannot reach the server. */
export interface Disturbance extends Span {
  readonly instances: readonly string[];
}

export interface Alert extends JobRecord {
  readonly reportedMs: number;
}

export interface SimulationResult {
  readonly violations: readonly string[];
  readonly trace: readonly string[];
}

/** Includes the downtime that may follow the crash. */
const CRASH_DETECTION_MS = 90_000;
/** The time without a disturbance in which an instance detects a crash. */
const QUIET_MS = 25_000;
/** A crashed stored run is not recorded before its instance's lease has expired. */
const LEASE_MS = 30_000;

export class Observations {
  readonly trace: string[] = [];
  readonly executions: Execution[] = [];
  /** The calls of `@OnJobFailed` that account for a tick. */
  readonly alerts: Alert[] = [];
  /** Those that only say that ticks are being held up. */
  readonly warnings: Alert[] = [];
  /** The `skipped` records that the history has shown, by id. */
  readonly skips = new Map<string, Skip>();
  readonly disturbances: Disturbance[] = [];
  /** The exact times of the outages and partitions among them. */
  readonly cuts: Span[] = [];
  /** Those in which the server was slow or lost messages. */
  readonly overloads: Disturbance[] = [];
  /** Those in which all responses were lost. */
  readonly oneSided: Disturbance[] = [];
  /** From the start of an overload until the last requests of an instance that ended in it have arrived. */
  readonly departures: Span[] = [];
  /** The `missed` and `died` records that the history has shown, by id. */
  readonly found = new Map<string, JobRecord>();
  /** Likewise, those of interrupted runs. */
  readonly interrupted = new Map<string, JobRecord>();

  /** The failures that appear only in the history, because the instance that recorded them may have ended at once. */
  get unsentAlerts(): JobRecord[] {
    return [...this.found.values()].filter(
      ({ id, endedAt }) =>
        !this.alerts.some((alert) => alert.id === id) &&
        this.departures.some(({ fromMs, toMs }) => fromMs <= Number(endedAt) && Number(endedAt) <= toMs),
    );
  }

  /** Omits the random suffix of run IDs, so that a seed always gives the same trace. */
  note(text: string): void {
    this.trace.push(`${timeOf(Date.now())} ${text.replaceAll(/(?<=Z)~[\da-f]{6}\b/g, '')}`);
  }

  addAlert(record: JobRecord): void {
    const isWarning = record.reason === 'blocked' || record.reason === 'backlog';
    (isWarning ? this.warnings : this.alerts).push({ ...record, reportedMs: Date.now() });
    this.note(`${labelOf(record)} is reported as ${record.outcome}: ${record.error}`);
  }

  wasCutOff(run: Span & Pick<Execution, 'instance'>): boolean {
    return this.disturbances.some((one) => one.instances.includes(run.instance) && intersect(one, run));
  }

  /** A removal deletes the open record by which a crash is detected. */
  mayHaveLostCrash({ ending, fromMs, toMs }: Execution, removals: readonly number[]): boolean {
    const isDisturbed = (atMs: number): boolean =>
      this.disturbances.some((one) => intersect(one, { fromMs: atMs - QUIET_MS, toMs: atMs }));
    const quietEnds = this.disturbances
      .map((one) => one.toMs + QUIET_MS + 1)
      .filter((ms) => ms > toMs + LEASE_MS && !isDisturbed(ms));
    const detectedMs = Math.max(toMs + CRASH_DETECTION_MS, quietEnds.length > 0 ? Math.min(...quietEnds) : 0);
    return ending === 'crashed' && removals.some((atMs) => fromMs <= atMs && atMs <= detectedMs);
  }

  addSkip(record: Skip): void {
    if (!this.skips.has(record.id)) this.note(`${labelOf(record)} is recorded as skipped: ${record.error}`);
    this.skips.set(record.id, record);
  }
}

export function labelOf(run: Attempt): string {
  const { job, tick, cause, attempt, shards } = run;
  return `${job}@${timeOf(tick.getTime())} ${cause} #${attempt}${shards ? ` [${shards.join()}]` : ''}`;
}
