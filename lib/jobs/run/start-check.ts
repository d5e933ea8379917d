import type { ScheduledCall } from '../../nest/internals/schedule.js';
import type { Explanation } from '../records/state/run-reasons.js';

/**
 * Repeats the admission of a recorded run on the way to its method. The run may wait there for a late run, for
 * `overlap` or for an inner lock, while the operator stops it.
 */
export class StartCheck {
  private readonly guards: ScheduledCall[] = [];
  /** Whether the method has been called. Known only once it has called itself or its `super` method. */
  isInMethod = false;

  /** @param check returns the reason not to start the run now */
  constructor(private readonly check: () => Explanation | undefined) {}

  /** @param guard the decorator that has just admitted the run */
  refusal(guard?: ScheduledCall): Explanation | undefined {
    if (guard && !this.isInMethod) {
      // a method that calls itself or its `super` method has started, and must be able to finish
      this.isInMethod = this.guards.some((one) => one.guard === guard.guard || one.site !== guard.site);
      this.guards.push(guard);
    }
    return this.isInMethod ? undefined : this.check();
  }
}
