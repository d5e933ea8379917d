/** Isolates the last delivery attempt of a message that may crash the process. */
import { settledWithin } from '../../common/time/timeouts.js';
import type { Clock } from '../../common/time/clock.js';

/** Bounds both waits, so that a long or hung handler cannot stop the consumers of other queues. */
const MAX_WAIT_MS = 30_000;

/**
 * Runs one attempt while the other consumers of a service hold no message. A crash costs every held message a
 * delivery, so without this a message that crashes the process would dead-letter those received with it.
 */
export class AttemptIsolation {
  /** Set during an isolation, and resolves at its end. */
  ended: Promise<void> | undefined;
  private controller = new AbortController();

  constructor(private readonly clock: Clock) {}

  /** Aborted during an isolation: consumers stop receiving and return what they have not started. */
  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /**
   * Call only while {@link signal} is not aborted.
   *
   * @param drain resolves when the server has the results of all other deliveries
   */
  async run(drain: () => Promise<void>, attempt: () => Promise<void>): Promise<void> {
    this.controller.abort();
    const drained = settledWithin(this.clock, MAX_WAIT_MS, drain());
    const attempted = drained.then(attempt);
    this.ended = drained.then(async () => {
      await settledWithin(this.clock, MAX_WAIT_MS, attempted);
      this.controller = new AbortController();
      this.ended = undefined;
    });
    await attempted;
  }
}
