import { retriedFailuresOf, type RetriedFailure } from '../dropped-retries.js';
import type { RunRecorder } from '../run-recorder.js';
import type { JobState } from '../state/job-state.js';
import { runId } from '../state/run-id.js';
import type { DetectedFailures } from './detected-failures.js';
import { GRACE_MS } from './missed-ticks.js';
import type { SupervisorHost } from './supervisor-host.js';

const MAX_LISTED = 5;

/**
 * Reports registered jobs that no live instance has any more. Their handlers lived in the instances, so nothing else
 * would notice. The newest instance warns at once, and reports the first tick that passes.
 *
 * It also reports the overdue retries of any job without an instance, such as one that a deployment has renamed.
 */
export class OrphanDetector {
  /** The first tick of each job that has not been reported yet. */
  private orphans = new Map<string, number>();
  /** When the first unreported retry of each job is due. */
  private readonly retries = new Map<string, number>();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly failures: DetectedFailures,
  ) {}

  /** Call when instances have come or gone. Returns whether this instance is the one to read all logs. */
  async scan(): Promise<boolean> {
    const { logs, membership } = this.recorder;
    if (!membership.isSettled) return false;
    const known = this.orphans;
    this.orphans = new Map();
    this.retries.clear();
    if (!membership.isNewestOfAll) return false;
    await logs.readAll();
    for (const state of logs.states) {
      this.noteRetries(state);
      const tickMs = this.firstLostTick(state);
      if (state.data.plan && tickMs !== undefined) this.orphans.set(state.data.plan.job, tickMs);
    }
    const names = [...this.orphans.keys()].filter((name) => !known.has(name));
    if (names.length === 0) return true;
    const more = names.length > MAX_LISTED ? ` and ${names.length - MAX_LISTED} more` : '';
    this.host.context.log.warn(
      `No live instance has registered ${names.slice(0, MAX_LISTED).join(', ')}${more}, so no ticks will run; call register at every startup, or remove the job.`,
    );
    return true;
  }

  async reportDue(): Promise<void> {
    const { logs, replica } = this.recorder;
    for (const [job, dueMs] of this.retries)
      if (dueMs <= logs.nowMs - GRACE_MS) await this.reportRetries(job);
    for (const [job, tickMs] of this.orphans) {
      if (tickMs > logs.nowMs - GRACE_MS) continue;
      const state = await logs.read(job);
      this.failures.confirm(job);
      if (this.firstLostTick(state) === tickMs) {
        const atMs = Math.floor(logs.nowMs);
        // The record lies just before the tick, which stays unaccounted: the job may return and catch it up.
        const id = idOf(job, tickMs);
        const order = {
          id,
          tickMs: tickMs - 1,
          rerunMs: tickMs,
          cause: 'misfire',
          attempt: 1,
          foundBy: replica,
        } as const;
        const error =
          'No live instance has registered the job. Call register at every startup, or remove the job.';
        const write = logs.add(job, {
          type: 'late',
          order,
          replica: '',
          outcome: 'missed',
          reason: 'not-registered',
          error,
          beganMs: atMs,
          endedMs: atMs,
        });
        await this.failures.reportAfter(write, job, { id, outcome: 'missed' });
      }
      this.orphans.delete(job);
    }
  }

  private noteRetries(state: JobState): void {
    const dueMs = Math.min(...this.unservedRetries(state).map(({ retry }) => retry.dueMs));
    if (state.data.plan && dueMs < Infinity) this.retries.set(state.data.plan.job, dueMs);
  }

  /** The retries stay pending, because the job may return. */
  private async reportRetries(job: string): Promise<void> {
    const { logs, replica } = this.recorder;
    const state = await logs.read(job);
    const atMs = Math.floor(logs.nowMs);
    this.failures.confirm(job);
    const unserved = this.unservedRetries(state);
    const laterMs = unserved.map(({ retry }) => retry.dueMs).filter((dueMs) => dueMs > atMs - GRACE_MS);
    for (const { run, retry } of unserved.filter((one) => !laterMs.includes(one.retry.dueMs))) {
      const { tickMs, attempt } = retry;
      const id = idOf(job, tickMs, attempt);
      const write = logs.add(job, {
        type: 'late',
        order: { id, tickMs, cause: 'retry', attempt, foundBy: replica },
        replica: '',
        outcome: 'missed',
        reason: 'not-registered',
        error: `No live instance has the job, so its retry waits for one. The last attempt ended with: ${run.error ?? run.outcome}`,
        beganMs: atMs,
        endedMs: atMs,
      });
      await this.failures.reportAfter(write, job, { id, outcome: 'missed' });
    }
    this.retries.set(job, Math.min(...laterMs));
  }

  private unservedRetries(state: JobState): RetriedFailure[] {
    const { plan, paused } = state.data;
    if (!plan || paused || this.recorder.logs.hasInstance(state)) return [];
    return retriedFailuresOf(state).filter(
      ({ retry }) => !state.run(idOf(plan.job, retry.tickMs, retry.attempt)),
    );
  }

  private firstLostTick(state: JobState): number | undefined {
    const { logs, schedules, membership } = this.recorder;
    const { plan, paused } = state.data;
    if (!plan?.isRegistered || paused || this.host.registry.get(plan.job)) return undefined;
    if (logs.replicas.withJob(plan.job, logs.nowMs).length > 0) return undefined;
    const tickMs = state.data.nextMs ?? schedules.timelineOf(plan)(state.cursorMs);
    if (tickMs === undefined || state.run(idOf(plan.job, tickMs))) return undefined;
    // A plan of 0.1 has no `auditedSinceMs`. Its job may have been abandoned long ago, so only new ticks are reported.
    return plan.auditedSinceMs !== undefined || tickMs >= (membership.joinedMs ?? 0) ? tickMs : undefined;
  }
}

function idOf(job: string, tickMs: number, attempt = 1): string {
  return runId(job, tickMs, attempt, 'unregistered');
}
