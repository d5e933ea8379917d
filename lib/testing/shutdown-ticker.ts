/** Advances a manual clock during shutdown, whose timeouts would otherwise never expire. */
import { realDelay } from '../common/async/native-scheduling.js';
import type { ManualClock } from './manual-clock.js';

/** Ten times real time: timeouts expire quickly, but in-flight work can still finish. */
const STEP_MS = 50;
const PAUSE_MS = 5;

export class ShutdownTicker {
  private step: Promise<false> | undefined;

  constructor(private readonly clock: ManualClock) {}

  async during(work: () => Promise<unknown>): Promise<void> {
    const done = work().then(() => true);
    // Concurrent shutdowns share one step.
    while (!(await Promise.race([done, (this.step ??= this.tick())])));
  }

  private async tick(): Promise<false> {
    await realDelay(PAUSE_MS);
    this.step = undefined;
    await this.clock.advance(STEP_MS);
    return false;
  }
}
