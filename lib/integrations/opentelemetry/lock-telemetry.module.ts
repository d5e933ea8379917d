import { Inject, Module, type DynamicModule, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, ModulesContainer } from '@nestjs/core';
import type { LockService } from '../../locks/lock.service.js';
import { isLockServiceToken } from '../../nest/tokens/lock.tokens.js';
import { checkTelemetryOptions, instrumentLocks, type LockTelemetryOptions } from './instrument-locks.js';

const OPTIONS = Symbol('options of LockTelemetryModule');

/**
 * Records OpenTelemetry metrics and spans for all lock services of an application.
 *
 * >```ts
 * >@Module({ imports: [LockModule.forRoot({ backend, prefix }), LockTelemetryModule.forRoot()] })
 * >class AppModule {}
 * >```
 */
@Module({})
export class LockTelemetryModule implements OnModuleInit {
  /** @internal */
  constructor(
    @Inject(OPTIONS) private readonly options: LockTelemetryOptions,
    @Inject(ModulesContainer) private readonly modules: ModulesContainer,
  ) {}

  /**
   * Records metrics and spans for all lock services. Import it once, beside `LockModule.forRoot()`.
   *
   * @throws LockConfigurationError synchronously, if an option is invalid
   */
  static forRoot(options: LockTelemetryOptions = {}): DynamicModule {
    return {
      module: LockTelemetryModule,
      providers: [{ provide: OPTIONS, useValue: checkTelemetryOptions(options) }],
    };
  }

  /** Called by Nest. */
  onModuleInit(): void {
    for (const { token, instance } of new DiscoveryService(this.modules).getProviders())
      if (isLockServiceToken(token) && instance) instrumentLocks(instance as LockService, this.options);
  }
}
