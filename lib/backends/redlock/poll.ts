import type { Clock } from '../../common/clock.js';
import type { Question, TimeLimits } from './time-limits.js';
import type { Panel, Voter } from './voter.js';

/** Who is asked, and for how long each has time. */
export interface Assembly {
  readonly panel: Panel;
  readonly clock: Clock;
  readonly nodeTimeoutMs: number;
  readonly limits: TimeLimits;
}

/** One question to all nodes, side by side: what each has said so far. */
export class Poll<T> {
  readonly answers: (T | undefined)[] = [];
  readonly failures: (Error | undefined)[] = [];
  /** So many may change the outcome yet, and are waited for. */
  open = 0;
  /** Nobody is waited for any more. */
  isOver = false;
  readonly sentAtMs: number;

  constructor(readonly assembly: Assembly) {
    this.sentAtMs = assembly.clock.now();
  }

  /** How many of the answers are so. */
  count(is: (answer: T) => boolean): number {
    let count = 0;
    for (const answer of this.answers) if (answer !== undefined && is(answer)) count++;
    return count;
  }

  /**
   * Asks, and resolves as soon as the outcome is certain.
   *
   * @param send undefined for a node that is not asked
   * @param judge what it comes to; undefined while it is open. Told once more when nobody is waited for any longer, and has to
   *   say something then
   * @param onLate told of answers that come after the outcome
   */
  ask<R>(
    send: (voter: Voter, nth: number) => Promise<T> | undefined,
    judge: (poll: this) => R | undefined,
    onLate?: (answer: T, nth: number) => void,
  ): Promise<R> {
    const { panel, limits } = this.assembly;
    const { voters, majority } = panel;
    // sent first: all else is done while the nodes work
    const pending = voters.map(send);
    let heard = 0;
    for (const { isSilent } of voters) if (!isSilent) heard++;
    /** Whoever has not answered the last time is waited for only where it cannot be done without. */
    const waitsForAll = heard < majority;
    return new Promise((resolve, reject) => {
      let isDecided = false;
      const decide = (): void => {
        if (this.open === 0) this.isOver = true;
        try {
          const outcome = judge(this);
          if (outcome === undefined) return;
          resolve(outcome);
        } catch (error) {
          const cause = error as Error;
          reject(cause);
        }
        isDecided = true;
        limits.delete(question);
      };
      const question: Question = {
        sentAtMs: this.sentAtMs,
        expire: () => {
          for (const [nth, voter] of voters.entries()) if (pending[nth]) voter.isSilent = true;
          this.open = 0;
          decide();
        },
      };
      limits.add(question);
      voters.forEach((voter, nth) => {
        const answer = pending[nth];
        if (!answer) return;
        const isAwaited = waitsForAll || !voter.isSilent;
        if (isAwaited) this.open++;
        const settle = (): void => {
          pending[nth] = undefined;
          voter.isSilent = false;
          if (isAwaited && !this.isOver) this.open--;
        };
        answer.then(
          (value) => {
            settle();
            if (isDecided) return onLate?.(value, nth);
            this.answers[nth] = value;
            decide();
          },
          (error: Error) => {
            settle();
            if (isDecided) return;
            this.failures[nth] = error;
            decide();
          },
        );
      });
      if (this.open === 0) decide();
    });
  }
}
