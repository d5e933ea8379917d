/** The state of a job's control log: its schedule override and last removal. */
import { asciiJson } from '../job-log-store.js';

/** A schedule set with `reschedule`. It takes precedence over the schedules that instances declare. */
export interface ScheduleOverride {
  readonly pattern: string;
  readonly timeZone?: string;
  readonly systemZone?: string;
  readonly by: string;
}

export type ControlEntry =
  /** Without `override`, the declared schedule applies again. */
  | { readonly type: 'reschedule'; readonly override?: ScheduleOverride }
  | { readonly type: 'remove'; readonly by: string };

interface ControlData {
  readonly override?: ScheduleOverride | undefined;
  readonly rescheduledMs?: number;
  /** The time of the last removal. A registration ends when this increases. */
  readonly removedMs: number;
}

/** Runtime changes to a job. They are stored in a log of their own, `~~control:JOB`. */
export class ControlState {
  data: ControlData;

  constructor(snapshot: string | undefined) {
    this.data = { removedMs: 0, ...(JSON.parse(snapshot ?? '{}') as Partial<ControlData>) };
  }

  get snapshot(): string {
    return asciiJson(this.data);
  }

  apply(atMs: number, entry: ControlEntry): void {
    if (entry.type === 'reschedule')
      this.data = { ...this.data, override: entry.override, rescheduledMs: atMs };
    if (entry.type === 'remove') this.data = { removedMs: Math.max(atMs, this.data.removedMs + 1) };
  }
}
