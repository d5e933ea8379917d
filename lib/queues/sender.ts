import type { AsyncResource } from 'node:async_hooks';
import { pause } from '../common/timeouts.js';
import type { CallRunner, Outcome } from '../core/outcome.js';
import type { Clock } from '../common/clock.js';
import type { StepMark } from './queue-store.js';

const FIRST_PAUSE_MS = 10;
const LONGEST_PAUSE_MS = 250;

/** What the queues of one service have in common. */
export interface Office {
  readonly clock: Clock;
  readonly calls: CallRunner;
  /** Aborts when the service is closed. */
  readonly closed: AbortSignal;
  /** A step is in nobody's request, whoever asked first. */
  readonly root: AsyncResource;
}

/**
 * Sends the steps of one kind to one queue, one at a time. A step is sent again until it is answered or its time is over; the
 * server knows it again by its number, so it is done once.
 */
export class Sender {
  private steps = 0;

  constructor(
    private readonly office: Office,
    private readonly name: string,
  ) {}

  /** @param limitMs the time limit of one attempt */
  async send<T>(
    step: (mark: StepMark) => Promise<T>,
    limitMs = this.office.calls.limitMs,
  ): Promise<Outcome<T>> {
    const { clock, calls, closed } = this.office;
    if (closed.aborted) return { ok: false, certainty: 'denied', error: closed.reason as Error };
    const mark = { sender: this.name, number: ++this.steps };
    let nowMs = clock.now();
    const untilMs = nowMs + 2 * limitMs;
    let isUnknown = false;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      const outcome = await calls.outcome(() => step(mark), limitMs, nowMs);
      if (outcome.ok) return outcome;
      isUnknown ||= outcome.certainty === 'unknown';
      const isOver = outcome.isFinal || closed.aborted || clock.now() + pauseMs >= untilMs;
      if (isOver) return isUnknown ? { ...outcome, certainty: 'unknown' } : outcome;
      await pause(clock, pauseMs, closed);
      nowMs = clock.now();
    }
  }
}
