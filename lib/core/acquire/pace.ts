import type { Busy } from '../../spi/lock-backend.js';

const FIRST_BACKOFF_MS = 25;
const LONGEST_BACKOFF_MS = 1_000;
/** No asking again faster than this without a hint. */
const SHORTEST_PAUSE_MS = 5;
/** Hints that come with the answers make it ask again at once, but no more often than this in a row. */
const MOST_HURRIES = 3;

/** How soon a request that has to wait asks again. */
export class Pace {
  private backoffMs = FIRST_BACKOFF_MS;
  /** How often in a row it asked again at once after an answer. */
  private hurries = 0;

  /** After a failure: longer each time, until there is an answer. */
  afterFailureMs(): number {
    const pauseMs = this.backoffMs;
    this.backoffMs = Math.min(LONGEST_BACKOFF_MS, pauseMs * 2);
    return pauseMs;
  }

  /** When a hint came with the answer: 0, unless each one has one, which would leave no turn to anything else here. */
  afterHintMs(): number {
    this.backoffMs = FIRST_BACKOFF_MS;
    return ++this.hurries > MOST_HURRIES ? SHORTEST_PAUSE_MS : 0;
  }

  /** When whoever is in the way has a lease that may be over by then, or at the next poll. */
  afterAnswerMs({ expiresInMs = NaN }: Busy, pollMs: number): number {
    this.backoffMs = FIRST_BACKOFF_MS;
    this.hurries = 0;
    return Math.max(
      SHORTEST_PAUSE_MS,
      Number.isNaN(expiresInMs) ? pollMs : Math.min(pollMs, expiresInMs + 1),
    );
  }
}
