import type { HandlerMethod } from '../job-handler.decorator.js';
import { runId, UNHANDLED } from '../records/state/run-id.js';
import type { StoredJob } from './stored-job.js';
import { HANDLER_LABEL } from '../records/membership.js';
import type { WorkerHost } from './worker-host.js';

/** Below the five minutes after which `misfire` starts to drop ticks. */
const MAX_WAIT_MS = 120_000;
/** A backlog has ended once no job waits for longer. */
const RECOVERED_MS = 30_000;

/** A job that waits only for a slot, and since when. */
export interface WaitingJob {
  readonly job: StoredJob;
  readonly sinceMs: number;
}

/**
 * Reports a handler whose due jobs wait for minutes, once per backlog: in the health of each instance that sees it, and
 * as an alert from the newest one. Time that the jobs spent before this instance fell behind does not count, so
 * downtime alone is no backlog.
 */
export class BacklogMonitor {
  private behindSinceMs: number | undefined;
  private isDegraded = false;
  private isAlerted = false;

  constructor(
    private readonly host: WorkerHost,
    private readonly handler: HandlerMethod,
  ) {}

  /** @param first the job that has waited longest */
  observe(first: WaitingJob | undefined, nowMs: number): void {
    if (!first || nowMs - first.sinceMs < RECOVERED_MS) this.clear();
    if (!first) return;
    this.behindSinceMs ??= nowMs;
    if (nowMs - Math.max(first.sinceMs, this.behindSinceMs) >= MAX_WAIT_MS) this.report(first, nowMs);
  }

  /** Call when nothing is waiting. */
  clear(): void {
    if (this.isDegraded) this.host.context.server.problems.clear(this.problemName);
    this.behindSinceMs = undefined;
    this.isDegraded = false;
    this.isAlerted = false;
  }

  private get problemName(): string {
    return `job handler ${this.handler.name}`;
  }

  private report({ job, sinceMs }: WaitingJob, nowMs: number): void {
    const { context, membership, reportFailure } = this.host;
    const { name, site, concurrency } = this.handler;
    const remedy = this.handler.isRefused()
      ? `Check that the decorators of ${site} let it run on an instance with a free slot.`
      : `Look for runs of ${site} that hang, or raise its concurrency of ${concurrency}.`;
    const error = `The due jobs of the handler "${name}" have been waiting for over two minutes. ${remedy}`;
    context.server.problems.report(this.problemName, error);
    this.isDegraded = true;
    if (this.isAlerted || !membership.isNewest(HANDLER_LABEL + name)) return;
    this.isAlerted = true;
    const tickMs = job.waitingSinceMs(nowMs) ?? sinceMs;
    // it is no record, and with this id `rerun` cannot take it for the run itself
    const order = { id: runId(job.name, tickMs, 1, UNHANDLED), tickMs, cause: 'cron', attempt: 1 } as const;
    reportFailure(job, {
      ...order,
      replica: '',
      beganMs: nowMs,
      endedMs: nowMs,
      outcome: 'missed',
      reason: 'backlog',
      error,
    });
  }
}
