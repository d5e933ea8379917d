import type { Report } from '../report.js';

export const INSPECTION_INTERVAL_MS = 50;
/** The default `wait`. */
export const WAIT_MS = 5_000;
/** The default `callTimeout`. */
const CALL_TIMEOUT_MS = 1_000;
/** The manual allows 250 ms. The rest is for the timers of a process that runs many instances. */
const MARGIN_MS = 1_000;
/** `callTimeout` starts when a request is sent, and it may queue behind other unanswered requests before that. */
const UNSENT_MS = 4_000;

/** The time limit of a call that sends a number of requests, one after another. */
export function limitOfRequests(count: number): number {
  return count * CALL_TIMEOUT_MS + UNSENT_MS;
}

interface Step {
  readonly subject: string;
  readonly description: string;
  readonly dueMs: number;
}

/** Checks that every call settles by its deadline. */
export class DeadlineOracle {
  private readonly steps = new Set<Step>();
  private inspectedAtMs = Infinity;
  private stalledMs = 0;

  constructor(private readonly report: Report) {}

  /** From now on, `inspect` must be called at every interval. */
  start(): void {
    this.inspectedAtMs = this.report.now();
  }

  /** A clock that stops while the event loop is stalled, so that a busy machine misses no deadline. */
  now(): number {
    return Math.min(this.report.now(), this.inspectedAtMs + INSPECTION_INTERVAL_MS) - this.stalledMs;
  }

  /** Returns a function to call when the step has settled. */
  expect(subject: string, description: string, limitMs: number): () => void {
    const step = {
      subject,
      description: `${description} exceeds ${limitMs} ms`,
      dueMs: this.now() + limitMs,
    };
    this.steps.add(step);
    return () => void this.steps.delete(step);
  }

  watch<T>(subject: string, description: string, limitMs: number, call: Promise<T>): Promise<T> {
    return call.finally(this.expect(subject, description, limitMs));
  }

  inspect(): void {
    const nowMs = this.report.now();
    this.stalledMs += Math.max(0, nowMs - this.inspectedAtMs - INSPECTION_INTERVAL_MS);
    this.inspectedAtMs = nowMs;
    for (const step of this.steps) {
      if (nowMs - this.stalledMs <= step.dueMs + MARGIN_MS) continue;
      this.steps.delete(step);
      this.report.violate('late-call', step.subject, step.description);
    }
  }
}
