import { BackendError } from '../../../spi/backend-error.js';
import type { Clock } from '../../../common/clock.js';
import type { StepMark } from '../../queue-store.js';

const REMEMBERED_MS = 60_000;

interface Done {
  readonly number: number;
  readonly answer: unknown;
  readonly atMs: number;
}

/** The last step of each sender, so that it is done once. */
export class Steps {
  private readonly latest = new Map<string, Done>();

  constructor(private readonly clock: Clock) {}

  once<T>({ sender, number }: StepMark, step: () => T): T {
    const nowMs = this.clock.now();
    const done = this.latest.get(sender);
    if (done?.number === number) return done.answer as T;
    if (done && done.number > number)
      throw new BackendError(
        'The memory server rejected an out-of-order request: a newer one was already applied.',
        'denied',
      );
    const answer = step();
    // the one that was silent for longest is the first
    this.latest.delete(sender);
    this.latest.set(sender, { number, answer, atMs: nowMs });
    for (const [other, { atMs }] of this.latest) {
      if (atMs + REMEMBERED_MS > nowMs) break;
      this.latest.delete(other);
    }
    return answer;
  }
}
