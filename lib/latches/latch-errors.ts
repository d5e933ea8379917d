import { LockError, quote } from '../seam/errors.js';

/** Nobody has opened the latch, or its time is over. */
export class LatchNotOpenError extends LockError {
  static override readonly kind = 'LatchNotOpenError';
  static override readonly defaultCode: string = 'LATCH_NOT_OPEN';

  constructor(name: string) {
    super(
      `The latch ${quote(name)} is not open, so nothing was counted: open it before the work begins, with a ttl that outlasts it.`,
      { key: name },
    );
  }
}

/** Somebody's time at the barrier was over before all were there, so nobody passes in that round. */
export class BarrierBrokenError extends LockError {
  static override readonly kind = 'BarrierBrokenError';
  static override readonly defaultCode: string = 'BARRIER_BROKEN';
  /** That is broken; `BarrierService.reset` wants to know it. */
  readonly round: number;
  /** How many had not come. */
  readonly missing: number;

  constructor(message: string, details: { key: string; round: number; missing: number }) {
    super(message, { key: details.key });
    this.round = details.round;
    this.missing = details.missing;
  }
}
