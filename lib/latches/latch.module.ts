import { Module, type DynamicModule } from '@nestjs/common';
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { featureModuleOf, type FeatureExtras } from '../locks/feature-module.js';
import { BarrierService } from './barrier.service.js';
import { CounterService } from './counter.service.js';
import { barrierServiceToken, counterServiceToken, latchServiceToken } from './latch.tokens.js';
import { LatchService } from './latch.service.js';

const EXTRAS = optionNames<FeatureExtras>({ locks: true, global: true });

/** Provides latches, barriers and counters on the lock server. Requires `LockModule.forRoot`. */
@Module({})
export class LatchModule {
  /**
   * Registers `LatchService`, `BarrierService` and `CounterService`. Import it once, beside `LockModule.forRoot()`.
   *
   * @throws LockConfigurationError if an option is invalid
   */
  static forRoot(extras: FeatureExtras = {}): DynamicModule {
    assertKnownKeys('option of LatchModule', extras, EXTRAS);
    const services = [
      { token: latchServiceToken, create: (locks) => new LatchService(locks) },
      { token: barrierServiceToken, create: (locks) => new BarrierService(locks) },
      { token: counterServiceToken, create: (locks) => new CounterService(locks) },
    ] satisfies Parameters<typeof featureModuleOf>[1];
    return featureModuleOf(LatchModule, services, extras);
  }
}
