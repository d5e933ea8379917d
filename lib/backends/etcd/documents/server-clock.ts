/** Estimates the cluster's time from readings with a resolution of one second. */
import type { Timer } from '../../../common/time/clock.js';
import { errorMessage } from '../../../common/errors/errors.js';
import { settledWithin } from '../../../common/time/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { BackendContext } from '../../../spi/lock-backend.js';

const RESOLUTION_MS = 1_000;
/** An older reading is repeated on use, since either clock may have been set. */
const MAX_AGE_MS = 10_000;
/** Bounds the wait for every reading but the first. */
const MAX_WAIT_MS = 250;
/** Refinement ends at this uncertainty plus two round trips. */
const PRECISION_MS = 50;
const MAX_REFINEMENTS = 6;
/** The assumed difference between the rates of two clocks. */
const DRIFT = 1e-4;

export interface TimeSource {
  /** The members to try, in order. */
  addresses(): readonly string[];
  /** Returns a member's time in Unix ms, rounded down to a second. */
  read(address: string, signal: AbortSignal): Promise<number>;
}

/**
 * Each reading bounds the offset between the server's clock and the monotonic one. A reading taken when the server's
 * second is expected to change halves the interval. The estimate is the local wall clock, clamped to these bounds, so
 * a synchronized host keeps its full precision.
 */
export class ServerClock {
  private offset = { minMs: -Infinity, maxMs: Infinity, atMs: 0 };
  private attemptedAtMs: number | undefined;
  private pending: Promise<void> | undefined;
  private timer: Timer | undefined;
  private readonly closing = new AbortController();

  constructor(
    private readonly source: TimeSource,
    private readonly context: Pick<BackendContext, 'clock' | 'warn'>,
    private readonly wallClock: () => number = () => Date.now(),
  ) {}

  /** Returns Unix ms. Never rejects: without any reading, it warns once and uses the local wall clock. */
  async now(): Promise<number> {
    const { clock } = this.context;
    if (this.attemptedAtMs === undefined) await this.measure(MAX_REFINEMENTS);
    else if (clock.now() - this.attemptedAtMs > MAX_AGE_MS)
      await settledWithin(clock, MAX_WAIT_MS, this.measure(MAX_REFINEMENTS));
    const nowMs = clock.now();
    const { minMs, maxMs } = this.offsetAt(nowMs);
    return Math.floor(Math.min(Math.max(this.wallClock(), nowMs + minMs), nowMs + maxMs));
  }

  close(): void {
    this.closing.abort();
    this.timer?.clear();
  }

  private measure(refinements: number): Promise<void> {
    this.timer?.clear();
    return (this.pending ??= this.readAnyMember(refinements).finally(() => {
      this.pending = undefined;
      this.attemptedAtMs = this.context.clock.now();
    }));
  }

  private async readAnyMember(refinements: number): Promise<void> {
    const { clock } = this.context;
    const { signal } = this.closing;
    const failures: string[] = [];
    for (const address of this.source.addresses()) {
      const sentAtMs = clock.now();
      try {
        this.observe(await this.source.read(address, signal), sentAtMs);
        if (refinements > 0 && !signal.aborted) this.refine(clock.now() - sentAtMs, refinements - 1);
        return;
      } catch (error) {
        if (signal.aborted) return;
        failures.push(`${address}: ${errorMessage(error)}`);
      }
    }
    if (this.attemptedAtMs !== undefined) return;
    this.context.warn?.(
      new BackendError(
        `The time of etcd could not be read with HTTP GET /version (${failures.join('; ')}). Until it can, job records, latches and barriers use this host's clock, so keep the clocks of all hosts synchronized.`,
        'denied',
        { code: 'ETCD_CLOCK_UNAVAILABLE' },
      ),
    );
  }

  private observe(dateMs: number, sentAtMs: number): void {
    const atMs = this.context.clock.now();
    const reading = { minMs: dateMs - atMs, maxMs: dateMs + RESOLUTION_MS - sentAtMs, atMs };
    const known = this.offsetAt(atMs);
    const minMs = Math.max(known.minMs, reading.minMs);
    const maxMs = Math.min(known.maxMs, reading.maxMs);
    // Disjoint intervals mean that a clock was set, or that another member responded.
    this.offset = minMs <= maxMs ? { minMs, maxMs, atMs } : reading;
  }

  private refine(roundTripMs: number, refinements: number): void {
    const { minMs, maxMs, atMs } = this.offset;
    if (maxMs - minMs <= PRECISION_MS + 2 * roundTripMs) return;
    const arrivalMs = atMs + (minMs + maxMs + roundTripMs) / 2;
    const delayMs = RESOLUTION_MS - (arrivalMs % RESOLUTION_MS);
    this.timer = this.context.clock.setTimer(() => void this.measure(refinements), delayMs, true);
  }

  private offsetAt(nowMs: number): { readonly minMs: number; readonly maxMs: number } {
    const { minMs, maxMs, atMs } = this.offset;
    const driftMs = (nowMs - atMs) * DRIFT;
    return { minMs: minMs - driftMs, maxMs: maxMs + driftMs };
  }
}
