import { LockError, quote } from '../common/errors/errors.js';

/** The latch was never opened or has expired. */
export class LatchNotOpenError extends LockError {
  static override readonly kind = 'LatchNotOpenError';
  static override readonly defaultCode: string = 'LATCH_NOT_OPEN';

  constructor(name: string) {
    super(
      `The latch ${quote(name)} is not open, so it was not counted down. Open it before the work starts, with a ttl longer than the work.`,
      { key: name },
    );
  }
}

/**
 * A party timed out before all had arrived, so none passes in that round; or the round ended without this
 * party.
 */
export class BarrierBrokenError extends LockError {
  static override readonly kind = 'BarrierBrokenError';
  static override readonly defaultCode: string = 'BARRIER_BROKEN';
  /** The broken round. Pass it to `BarrierService.reset`. */
  readonly round: number;
  /** The number of parties that had not arrived. */
  readonly missing: number;

  constructor(message: string, details: { key: string; round: number; missing: number }) {
    super(message, { key: details.key });
    this.round = details.round;
    this.missing = details.missing;
  }
}
