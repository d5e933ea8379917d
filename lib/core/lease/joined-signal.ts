import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { HeldLock } from './held-lock.js';

/**
 * Combines the reasons for a lease's work to stop into one signal. It aborts when one of the locks is lost, when
 * `limit` (an `atMost` or a leadership term) aborts, or when the signal of an enclosing lease does.
 */
export class JoinedSignal {
  private readonly controller = new AbortController();
  readonly signal: AbortSignal = this.controller.signal;
  private readonly abortIfEnded = (): void => {
    if (this.signal.aborted) return;
    const loss = this.holds.find((hold) => hold.loss)?.loss;
    const end = [this.limit, ...this.enclosing].find((signal) => signal?.aborted);
    if (loss || end) this.controller.abort(loss ?? end?.reason);
  };

  constructor(
    private readonly holds: readonly HeldLock[],
    private readonly limit: AbortSignal | undefined,
    private readonly enclosing: readonly AbortSignal[],
  ) {
    this.abortIfEnded();
    if (this.signal.aborted) return;
    for (const hold of holds) hold.onLoss(this.abortIfEnded);
    for (const signal of enclosing) onceAborted(signal, this.abortIfEnded);
    if (limit) onceAborted(limit, this.abortIfEnded);
  }

  abort(reason: Error): void {
    this.controller.abort(reason);
  }

  /**
   * The locks and the enclosing leases may outlive this lease, so its listeners are removed from them. `limit` does
   * not, so that listener can stay.
   */
  end(): void {
    for (const hold of this.holds) hold.offLoss(this.abortIfEnded);
    for (const signal of this.enclosing) forgetAbort(signal, this.abortIfEnded);
  }
}
