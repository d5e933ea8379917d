import { ascii } from './ascii.js';

/** A schedule set with `reschedule`. It takes precedence over the schedules that replicas declare. */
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

interface Facts {
  readonly override?: ScheduleOverride | undefined;
  readonly rescheduledMs?: number;
  /** The time of the last removal. A registration ends when this increases. */
  readonly removedMs: number;
}

/** Runtime changes to a job. They have their own log, because an older release would drop them when it compacts. */
export class ControlState {
  seen: Facts;

  constructor(base: string | undefined) {
    this.seen = { removedMs: 0, ...(JSON.parse(base ?? '{}') as Partial<Facts>) };
  }

  get base(): string {
    return ascii(this.seen);
  }

  apply(atMs: number, entry: ControlEntry): void {
    if (entry.type === 'reschedule')
      this.seen = { ...this.seen, override: entry.override, rescheduledMs: atMs };
    if (entry.type === 'remove') this.seen = { removedMs: Math.max(atMs, this.seen.removedMs + 1) };
  }
}
