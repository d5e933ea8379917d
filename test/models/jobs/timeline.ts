/** The model of one job: which of its ticks are due. */
import { ticksOf, type Schedule } from './calendar.js';
import type { JobSpec } from './plan.js';

/** `possible`: the docs leave it open, as while another instance's schedule comes into force. */
export type Duty = 'due' | 'possible';

export interface Span {
  readonly fromMs: number;
  toMs: number;
}

export interface AdminAction {
  readonly fromMs: number;
  /** The process that has taken it. */
  readonly through: string;
}

export function intersect(a: Span, b: Span): boolean {
  return a.fromMs <= b.toMs && b.fromMs <= a.toMs;
}

export class Timeline {
  readonly pauses: (Span & AdminAction)[] = [];
  readonly removals: number[] = [];
  readonly triggers = new Set<number>();
  /** The ids of the attempts that were requested with `rerun`, and of those that were cancelled. */
  readonly reruns = new Set<string>();
  readonly cancelled = new Map<string, AdminAction>();
  /** From its time on, one of each entry's schedules is in force. */
  private readonly entries: { readonly fromMs: number; readonly schedules: readonly Schedule[] }[] = [];

  constructor(readonly spec: JobSpec) {}

  get isPaused(): boolean {
    return this.pauses.at(-1)?.toMs === Infinity;
  }

  /** The schedules that may be in force now; none while the job does not exist. */
  get candidates(): readonly Schedule[] {
    return this.entries.at(-1)?.schedules ?? [];
  }

  follow(fromMs: number, ...schedules: readonly Schedule[]): void {
    this.entries.push({ fromMs, schedules: [...new Set(schedules)] });
  }

  /** Whether the schedules that may be in force were others at some time of a span. */
  hasChanged(span: Span): boolean {
    const during = this.entries.filter(({ fromMs }, index) =>
      intersect({ fromMs, toMs: this.entries[index + 1]?.fromMs ?? Infinity }, span),
    );
    return new Set(during.flatMap(({ schedules }) => schedules)).size > 1;
  }

  pause(fromMs: number, through: string): void {
    this.pauses.push({ fromMs, toMs: Infinity, through });
  }

  resume(atMs: number): void {
    const pause = this.pauses.at(-1);
    if (pause?.toMs === Infinity) pause.toMs = atMs;
  }

  remove(atMs: number): void {
    this.resume(atMs);
    this.follow(atMs);
    this.removals.push(atMs);
  }

  /** The scheduled and triggered ticks up to a time. */
  duties(untilMs: number): Map<number, Duty> {
    const duties = new Map<number, Duty>();
    for (const [index, { fromMs, schedules }] of this.entries.entries()) {
      const toMs = this.entries[index + 1]?.fromMs ?? untilMs;
      const ticks = schedules.map((schedule) => ticksOf(schedule, fromMs, toMs));
      // a one-off job runs when it is resumed
      const pauses = schedules.some((schedule) => 'atMs' in schedule) ? [] : this.pauses;
      for (const tickMs of ticks.flat())
        if (!pauses.some((pause) => pause.fromMs < tickMs && tickMs <= pause.toMs))
          duties.set(tickMs, ticks.every((one) => one.includes(tickMs)) ? 'due' : 'possible');
    }
    for (const tickMs of this.triggers) duties.set(tickMs, 'due');
    return duties;
  }
}
