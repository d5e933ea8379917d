import { Module, type DynamicModule } from '@nestjs/common';
import { featureModule, type FeatureExtras } from '../locks/feature-module.js';
import { QueueSettingsResolver, type QueueSettings } from './input/queue-settings.js';
import { QueueService } from './queue.service.js';
import { queueServiceToken } from './queue.tokens.js';

/** Options of `QueueModule.forRoot`. */
export interface QueueModuleOptions extends QueueSettings, FeatureExtras {}

/** Provides `QueueService`, which stores its queues on the lock server. */
@Module({})
export class QueueModule {
  /**
   * Registers `QueueService` and starts the `@Consumes` methods. Import it once, beside `LockModule.forRoot()`.
   *
   * @throws LockConfigurationError synchronously if an option is invalid
   */
  static forRoot(options: QueueModuleOptions = {}): DynamicModule {
    const { locks, global, ...settings } = options;
    // validates the settings before the application starts
    void new QueueSettingsResolver(settings);
    return featureModule(
      {
        module: QueueModule,
        token: queueServiceToken,
        create: (service, providers) => new QueueService(service, settings, providers, locks),
      },
      { ...(locks !== undefined && { locks }), ...(global !== undefined && { global }) },
    );
  }
}
