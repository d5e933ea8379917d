import type { Clock } from '../../../common/clock.js';

const FIRST_MS = 25;
const LONGEST_MS = 250;
/** With messages it is for those that are lost. */
const TOLD_MS = 1_000;
/** So long a listener asks for itself that was not told of a letter. */
const DISTRUST_MS = 60_000;

/** How often a listener asks whether there is something for it. */
export class AskingPace {
  private pauseMs = FIRST_MS;
  private wasTold = true;
  private deafUntilMs: number;

  /** @param isMute whether nobody can tell it anything */
  constructor(
    isMute: boolean,
    private readonly clock: Clock,
  ) {
    this.deafUntilMs = isMute ? Infinity : -Infinity;
  }

  /** Whether it has to ask each time. */
  get isDeaf(): boolean {
    return this.clock.now() < this.deafUntilMs;
  }

  /** There was a message. */
  told(): void {
    this.wasTold = true;
  }

  /** How long after this visit the next one is due. */
  nextMs(hasNewcomers: boolean, hasLetters: boolean): number {
    if (hasLetters && !this.wasTold)
      this.deafUntilMs = Math.max(this.deafUntilMs, this.clock.now() + DISTRUST_MS);
    this.wasTold = false;
    if (!this.isDeaf) return TOLD_MS;
    this.pauseMs = hasNewcomers || hasLetters ? FIRST_MS : Math.min(LONGEST_MS, 2 * this.pauseMs);
    return this.pauseMs;
  }
}
