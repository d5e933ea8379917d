import type { JobRecord } from 'nestjs-interlock';

/** The period of every recurring job. */
export const TICK_MS = 2_000;

/** A call of `@OnJobFailed`. It covers `count` ticks up to `tickMs`. */
export interface JobFailure extends Pick<JobRecord, 'job' | 'outcome' | 'reason'> {
  readonly tickMs: number;
  readonly count: number;
  /** When the failure was recorded. */
  readonly recordedMs: number;
}

/** What an instance tells the oracles. It is JSON, because the instance may be another process. */
export type JobEvent =
  | { readonly type: 'started'; readonly job: string; readonly tickMs: number; readonly term?: string }
  | { readonly type: 'ended' | 'scheduled'; readonly job: string; readonly tickMs: number }
  | ({ readonly type: 'failed' } & JobFailure)
  | { readonly type: 'probed'; readonly isReachable: boolean };

/** Times are by `Date.now()`, which the instances and the server share. */
export type Stamped<E> = E & { readonly instance: string; readonly atMs: number };

export function stamped<E>(instance: string, event: E): Stamped<E> {
  return { ...event, instance, atMs: Date.now() };
}

/** Every job's name starts with its team's, and continues after a dash or a dot. */
export function jobNamesOf(team: string) {
  return {
    once: `${team}-once`,
    led: `${team}.leading`,
    stored: `${team}-stored`,
    skipping: `${team}-skipping`,
    oneOffPrefix: `${team}-at:`,
  } as const;
}

export function timeOf(ms: number): string {
  return new Date(ms).toISOString().slice(11, 19);
}
