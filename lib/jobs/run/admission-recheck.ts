import type { ScheduledCall } from '../../nest/internals/schedule.js';
import type { Explanation } from '../records/state/run-reasons.js';

/**
 * Checks again whether a recorded run may start, at each decorator on the way to its method. The run may wait on that
 * way, for a late run, for `overlap` or for an inner lock, and meanwhile be paused or cancelled.
 */
export class AdmissionRecheck {
  private readonly guards: ScheduledCall[] = [];
  /** Whether the method has been called. Known only once it has called itself or its `super` method. */
  private isInMethod = false;

  /** @param check returns the reason not to start the run now */
  constructor(private readonly check: () => Explanation | undefined) {}

  /**
   * Returns the reason not to continue the run. Once the method is known to have started, there is none.
   *
   * @param guard the decorator that has just admitted the run
   */
  refusal(guard?: ScheduledCall): Explanation | undefined {
    if (guard && !this.isInMethod) {
      // If the run passes one decorator twice, the method has called itself. If it passes a decorator of another method
      // (`site`), it has called its `super` method. Either way the method has started, and must be able to finish.
      this.isInMethod = this.guards.some((one) => one.guard === guard.guard || one.site !== guard.site);
      this.guards.push(guard);
    }
    return this.isInMethod ? undefined : this.check();
  }
}
