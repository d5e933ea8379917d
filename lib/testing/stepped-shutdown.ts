import type { ResolvedSettings } from '../core/input/settings.js';
import { Shutdown } from '../runtime/shutdown.js';

/** Lets a test advance its manual clock during each step, so that the shutdown timeouts expire. */
export class SteppedShutdown extends Shutdown {
  constructor(
    { clock, shutdownTimeoutMs }: ResolvedSettings,
    private readonly advanceDuring: (step: () => Promise<void>) => Promise<void>,
  ) {
    super(clock, shutdownTimeoutMs);
  }

  override runStep(step: () => Promise<void>): Promise<void> {
    return this.advanceDuring(step);
  }
}
