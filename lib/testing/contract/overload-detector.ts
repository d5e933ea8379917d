/** Detects machine overload and retries the real-time tests that missed a deadline during it. */

const SAMPLE_MS = 20;
/** The normal latency of a timer or response. */
const NORMAL_LATENCY_MS = 20;
/** Stalls of this total length can cause a missed heartbeat or an expired lease. */
const MAX_STALL_MS = 100;
const MAX_ATTEMPTS = 4;
/** No attempt starts after this time. */
const RETRY_BUDGET_MS = 60_000;

const timingFailures = new WeakSet<object>();

/** Called with the first error of each test that passed only on retry. */
export const retryListeners = new Set<(error: unknown) => void>();

/** Marks an error as a missed deadline, or as the result of one. */
export function timingFailure<T>(error: T): T {
  if (typeof error === 'object' && error !== null) timingFailures.add(error);
  return error;
}

export function isTimingFailure(error: unknown): boolean {
  return typeof error === 'object' && error !== null && timingFailures.has(error);
}

/** Runs assertions that a stall can break. Never use it for mutual exclusion or fencing tokens. */
export function checkTiming(assertions: () => void): void {
  try {
    assertions();
  } catch (error) {
    throw timingFailure(error);
  }
}

/** Retries an attempt that ended in a {@link timingFailure} under overload. Each retry emits a process warning. */
export async function retryOnOverload(attempt: (overload: OverloadDetector) => Promise<void>): Promise<void> {
  const endMs = performance.now() + RETRY_BUDGET_MS;
  let firstError: unknown;
  for (let tries = 1; ; tries++) {
    const overload = new OverloadDetector();
    try {
      await attempt(overload);
      if (tries > 1) for (const listener of retryListeners) listener(firstError);
      return;
    } catch (error) {
      firstError ??= error;
      // The mark is withdrawn, so that no caller retries a failure that overload does not explain.
      if (!overload.isOverloaded || overload.forbidsRetry) timingFailures.delete(error as object);
      if (!isTimingFailure(error) || tries === MAX_ATTEMPTS || performance.now() > endMs) throw error;
      process.emitWarning(
        `Retrying the test because the machine stalled for ${Math.round(overload.sumMs)} ms: ${String(error)}`,
      );
    } finally {
      overload.stop();
    }
  }
}

/** Measures stalls: late timers in this process and slow responses from the server. */
export class OverloadDetector {
  /** Set when even a timing failure must not be retried, such as after a safety violation. */
  forbidsRetry = false;
  /** The total length of the stalls. */
  sumMs = 0;
  private sampledAtMs = performance.now();
  private readonly timer = setInterval(() => this.sample(), SAMPLE_MS);

  get isOverloaded(): boolean {
    this.sample();
    return this.sumMs > MAX_STALL_MS;
  }

  async timed<T>(answer: Promise<T>): Promise<T> {
    const sentAtMs = performance.now();
    try {
      return await answer;
    } finally {
      this.record(performance.now() - sentAtMs);
    }
  }

  stop(): void {
    clearInterval(this.timer);
  }

  private sample(): void {
    const nowMs = performance.now();
    this.record(nowMs - this.sampledAtMs - SAMPLE_MS);
    this.sampledAtMs = nowMs;
  }

  private record(ms: number): void {
    if (ms > NORMAL_LATENCY_MS) this.sumMs += ms;
  }
}
