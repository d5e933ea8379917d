import { Module, type DynamicModule } from '@nestjs/common';
import { featureModule, type FeatureExtras } from '../locks/feature-module.js';
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { SignalService } from './signal.service.js';
import { signalServiceToken } from './signal.tokens.js';

const EXTRAS = optionNames<SignalModuleOptions>({ locks: true, global: true });

/** Options of `SignalModule.forRoot`. */
export interface SignalModuleOptions extends FeatureExtras {}

/**
 * Provides signals (publish/subscribe) between the instances of an application, through the server configured in
 * `LockModule`.
 *
 * @example
 * imports: [LockModule.forRoot({ backend: redis(url), prefix: 'shop' }), SignalModule.forRoot()]
 */
@Module({})
export class SignalModule {
  /**
   * Registers `SignalService` and subscribes the `@OnSignal` methods. Import it once, beside `LockModule.forRoot()`.
   *
   * @throws LockConfigurationError if an option is invalid
   */
  static forRoot(options: SignalModuleOptions = {}): DynamicModule {
    assertKnownKeys('option of SignalModule', options, EXTRAS);
    return featureModule(
      {
        module: SignalModule,
        token: signalServiceToken,
        create: (locks, providers) => new SignalService(locks).serve(providers, options.locks),
      },
      options,
    );
  }
}
