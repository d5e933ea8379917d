import { memory, MemoryServer } from '../backends/memory/index.js';
import type { GuardOptions, ResolvedLockOptions } from '../core/options.js';
import { RUNNER } from '../nest/invocation/guard-runner.js';
import { LockService } from '../locks/lock.service.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { ShutdownTicker } from './shutdown-ticker.js';
import { ManualClock } from './manual-clock.js';
import { realTimeClock } from './real-time-clock.js';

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

/** Queues, signals and latches get a server of their own, on which delays and timeouts elapse. */
function memoryWithRealTimeFeatures(): LockBackend {
  const features = new MemoryServer({ clock: realTimeClock });
  return Object.assign(memory(), { link: () => features.link() });
}

/** Acquires every key in shared mode on a stopped clock, so no caller waits and no lease needs renewal. */
class PassThroughService extends LockService {
  constructor(clock = new ManualClock()) {
    super(memoryWithRealTimeFeatures(), { clock });
    const runner = this[RUNNER];
    runner.grantsAll = true;
    runner.featureClock = realTimeClock;
    // Lets the shutdown timeout expire for jobs that never finish.
    runner.windDown = (work) => new ShutdownTicker(clock).during(work);
  }

  /** Validates the options as the real service does. */
  protected override terms(options: GuardOptions | undefined): ResolvedLockOptions {
    return { ...super.terms(options), mode: 'shared', take: 1, of: 0, minHoldMs: 0 };
  }
}
