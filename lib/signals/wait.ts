import { forgetAbort, onceAborted } from '../common/abort.js';
import type { Clock, Timer } from '../common/clock.js';
import { LockTimeoutError, LockUnavailableError, quote } from '../common/errors.js';
import type { Attendance } from './attendance.js';
import type { Waiting } from './crowd.js';
import type { Letter } from './letter.js';
import { matches } from './signal-name.js';

/** A received signal. */
export interface Signal<T = unknown> {
  /** The full name, even if the signal was matched by a pattern. */
  readonly name: string;
  /** The payload, or null if none was sent. */
  readonly data: T;
}

export function signalOf({ name, data }: Letter): Signal {
  // each gets data of its own: one of them may change it
  return { name, data: JSON.parse(data) as unknown };
}

/** How long, and until when. */
export interface WaitTerms {
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  /** For how long a failed look is repeated for somebody who gives no time to wait. */
  readonly lookMs: number;
}

/** Whoever could not look yet has so long beyond its time: else nobody knows what is remembered, or was sent meanwhile. */
const LAST_LOOK_MS = 200;

/** One of the names of a wait. */
class Place implements Waiting {
  readonly lasts = false;
  signal: Signal | undefined;
  isLooked = false;

  constructor(
    readonly pattern: string,
    private readonly wait: Wait,
  ) {}

  hear(letter: Letter): boolean {
    return this.wait.hear(letter);
  }

  looked(): void {
    this.isLooked = true;
    this.wait.looked();
  }

  unanswered(error: Error): void {
    this.wait.unanswered(error);
  }

  fail(error: Error): void {
    this.wait.end(error);
  }
}

/** Waits for one of several names, or for all of them. */
class Wait {
  private readonly places: readonly Place[];
  private readonly startMs: number;
  private timer: Timer | undefined;
  private isLate: boolean;
  private isOver = false;
  private readonly onAbort = (): void => this.end(this.terms.signal?.reason);

  constructor(
    patterns: readonly string[],
    private readonly needsAll: boolean,
    private readonly terms: WaitTerms,
    private readonly attendance: Attendance,
    private readonly clock: Clock,
    private readonly resolve: (signals: readonly Signal[]) => void,
    private readonly reject: (reason: unknown) => void,
  ) {
    this.startMs = clock.now();
    this.isLate = terms.timeoutMs === 0;
    this.places = patterns.map((pattern) => new Place(pattern, this));
  }

  begin(): void {
    const { timeoutMs, signal } = this.terms;
    if (signal) onceAborted(signal, this.onAbort);
    // without any time there is still a look at what is remembered
    if (timeoutMs > 0 && timeoutMs < Infinity)
      this.timer = this.clock.setTimer(() => this.expire(), timeoutMs);
    for (const place of this.places) this.attendance.join(place);
  }

  private expire(): void {
    this.isLate = true;
    // after an event loop that stood still, timers fire before a signal is read that has long been there
    this.timer = this.clock.setTimer(
      () => this.giveUp(),
      this.hasLooked || this.attendance.trouble ? 0 : LAST_LOOK_MS,
    );
  }

  /** Whichever of its names the signal has come by, it counts once. */
  hear(letter: Letter): boolean {
    if (this.isOver) return false;
    const signals: Signal[] = [];
    let isOfUse = false;
    for (const place of this.places) {
      if (!place.signal && matches(place.pattern, letter.name)) {
        isOfUse = true;
        place.signal = signalOf(letter);
        if (this.needsAll) this.attendance.leave(place);
      }
      if (place.signal) signals.push(place.signal);
    }
    if (isOfUse && (!this.needsAll || signals.length === this.places.length)) {
      this.leave();
      this.resolve(signals);
    }
    return isOfUse;
  }

  looked(): void {
    if (this.isLate && this.hasLooked) this.giveUp();
  }

  unanswered(error: Error): void {
    const { timeoutMs, lookMs } = this.terms;
    if (timeoutMs === 0 && this.clock.now() - this.startMs >= lookMs) this.end(error);
  }

  private get hasLooked(): boolean {
    return this.places.every(({ isLooked, signal }) => isLooked || signal);
  }

  end(reason: unknown): void {
    this.leave();
    this.reject(reason);
  }

  private giveUp(): void {
    if (this.isOver) return;
    const missing = this.places.filter(({ signal }) => !signal).map(({ pattern }) => quote(pattern));
    const trouble =
      this.attendance.trouble ??
      (this.hasLooked ? undefined : new Error('the server did not respond in time'));
    const waitedMs = Math.round(this.clock.now() - this.startMs);
    const [{ pattern: key } = { pattern: '' }] = this.places;
    const what = missing.join(this.needsAll ? ' and ' : ' or ');
    this.end(
      trouble
        ? new LockUnavailableError(
            `Could not determine whether the signal ${what} was sent within ${waitedMs} ms: ${trouble.message}`,
            { key, cause: trouble },
          )
        : new LockTimeoutError(
            `The signal ${what} did not arrive within ${waitedMs} ms. Increase timeout, or use tryWait, which returns null on timeout.`,
            { key, waitedMs },
          ),
    );
  }

  private leave(): void {
    const { signal } = this.terms;
    this.isOver = true;
    this.timer?.clear();
    if (signal) forgetAbort(signal, this.onAbort);
    for (const place of this.places) this.attendance.leave(place);
  }
}

/**
 * Resolves with the signal that came first, or with one for each name in their order.
 *
 * @throws LockTimeoutError, LockUnavailableError, or the reason of the signal that aborts
 */
export function waitFor(
  patterns: readonly string[],
  needsAll: boolean,
  terms: WaitTerms,
  attendance: Attendance,
  clock: Clock,
): Promise<readonly Signal[]> {
  return new Promise((resolve, reject) => {
    new Wait(patterns, needsAll, terms, attendance, clock, resolve, reject).begin();
  });
}
