const BEAT_MS = 20;
/** As late as any timer and any answer may be. */
const USUAL_MS = 20;
/** Held up for so long altogether, a waiter may have been silent for too long, or a lease be over that was to last. */
const MOST_MS = 100;
const TRIES = 4;
/** Begins no other try after that. */
const TRIES_MS = 60_000;

/**
 * Tries something in real time again that failed while the machine was too busy: that says nothing of what is tested. A
 * warning of the process tells of each time.
 */
export async function patiently(attempt: (strain: Strain) => Promise<void>): Promise<void> {
  const endMs = performance.now() + TRIES_MS;
  for (let tries = 1; ; tries++) {
    const strain = new Strain();
    try {
      return await attempt(strain);
    } catch (error) {
      if (!strain.isFelt || strain.excusesNothing || tries === TRIES || performance.now() > endMs)
        throw error;
      process.emitWarning(
        `Retrying the test because the machine stalled for ${Math.round(strain.sumMs)} ms: ${String(error)}`,
      );
    } finally {
      strain.stop();
    }
  }
}

/** Notices that the machine was too busy for what is asked: a beat of this process came late, or an answer of the server. */
export class Strain {
  /** Set when something happened that is wrong on any machine. */
  excusesNothing = false;
  /** The longest time for which this process, or somebody who waited for an answer, stood still. */
  worstMs = 0;
  /** For how long altogether. */
  sumMs = 0;
  private beatMs = performance.now();
  private readonly timer = setInterval(() => this.beat(), BEAT_MS);

  get isFelt(): boolean {
    this.beat();
    return this.sumMs > MOST_MS;
  }

  async timed<T>(answer: Promise<T>): Promise<T> {
    const sentAtMs = performance.now();
    try {
      return await answer;
    } finally {
      this.note(performance.now() - sentAtMs);
    }
  }

  stop(): void {
    clearInterval(this.timer);
  }

  private beat(): void {
    const nowMs = performance.now();
    this.note(nowMs - this.beatMs - BEAT_MS);
    this.beatMs = nowMs;
  }

  private note(ms: number): void {
    if (ms > USUAL_MS) this.sumMs += ms;
    this.worstMs = Math.max(this.worstMs, ms);
  }
}
