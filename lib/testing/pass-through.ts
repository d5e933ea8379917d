import { memory } from '../backends/memory/index.js';
import type { GuardOptions, Terms } from '../core/options.js';
import { RUNNER } from '../locks/guard-runner.js';
import { LockService } from '../locks/lock.service.js';
import { ClosingTime } from './closing-time.js';
import { ManualClock } from './manual-clock.js';

/**
 * Creates a replacement for the application's lock service that grants every lock immediately, without a
 * server. Guarded methods run and `currentLease()` returns a lease that stays valid, but there is no mutual
 * exclusion.
 *
 * @example
 * Test.createTestingModule({ imports: [AppModule] })
 *   .overrideProvider(lockServiceToken())
 *   .useValue(passThroughLocks())
 */
export function passThroughLocks(): LockService {
  return new PassThroughService();
}

/** Everybody shares every key, and no time passes: nobody waits, and nothing has to be renewed. */
class PassThroughService extends LockService {
  constructor(clock = new ManualClock()) {
    super(memory(), { clock });
    const runner = this[RUNNER];
    runner.grantsAll = true;
    // jobs that never end are not waited for without end
    runner.windDown = (work) => new ClosingTime(clock).during(work);
  }

  /** What is wrong in them is refused here as it is elsewhere. */
  protected override terms(options: GuardOptions | undefined): Terms {
    return { ...super.terms(options), mode: 'shared', take: 1, of: 0, minHoldMs: 0 };
  }
}
