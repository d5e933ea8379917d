/** The Nest module that replaces `LockModule` in tests. */
import { Module, type DynamicModule, type InjectionToken, type Provider, type Type } from '@nestjs/common';
import { resolveSettings } from '../core/input/settings.js';
import { coerceOptions } from '../common/input/option-values.js';
import { LockErrorsModule } from '../locks/lock-errors.module.js';
import { DrainModule } from '../module/drain.module.js';
import type { LeadershipSettings } from '../leadership/leadership-settings.js';
import { companionProviders, type CompanionSettings } from '../module/companion-providers.js';
import { checkOptions, type LockModuleOptions } from '../module/module-options.js';
import { lockServiceToken, serviceToken } from '../nest/tokens/lock.tokens.js';
import { LockDriver } from './lock-driver.js';
import { passThroughLocks } from './pass-through.js';

type NamedProvider = Exclude<Provider, Type>;

/** Options of `LockTestingModule`. */
export interface LockTestingOptions {
  /** The `name` of the lock service to replace. Default: the unnamed service. */
  readonly name?: string;
  /** Leader election settings. */
  readonly leadership?: LeadershipSettings;
}

/** Replaces `LockModule` in tests, with no server and no real waiting. Global, like `LockModule`. */
@Module({ imports: [DrainModule, LockErrorsModule] })
export class LockTestingModule {
  /**
   * Grants every lock immediately, for testing the guarded code itself. Decorators and interceptors run the
   * method with a real lease, but there is no mutual exclusion.
   *
   * `JobService.trigger` and `rerun` resolve after the job's retries and its `@OnJobFailed` methods have finished. If
   * `trigger` is part of a transaction, the run starts after the commit, and `trigger` does not wait for it.
   * `JobService.reschedule` changes the schedule of a stored job, and does nothing for other jobs.
   *
   * @example
   * const app = await Test.createTestingModule({
   *   imports: [LockTestingModule.passThrough()],
   *   providers: [Orders],
   * }).compile();
   */
  static passThrough(options: LockTestingOptions = {}): DynamicModule {
    const { name, leadership } = options;
    return moduleOf(name, { leadership }, [
      { provide: lockServiceToken(name), useFactory: passThroughLocks },
    ]);
  }

  /**
   * Provides real locks under the test's control, for testing contention, lock loss and server outages. Control
   * them through the {@link LockDriver}, which this module also provides.
   *
   * It takes the options of `LockModule` except `backend`, `clock` and `global`. If you pass a `name`, get the driver
   * with `app.get(lockDriverToken(name))`.
   *
   * @throws LockConfigurationError synchronously if a setting is invalid
   *
   * @example
   * const app = await Test.createTestingModule({ imports: [LockTestingModule.driven()], providers: [Orders] }).compile();
   * const driver = app.get(LockDriver);
   * await driver.occupy('order:7');
   */
  static driven(
    options: Omit<LockModuleOptions, 'backend' | 'clock'> & LockTestingOptions = {},
  ): DynamicModule {
    const { name, ...moduleOptions } = coerceOptions(options);
    const { leadership, records, requestScope, trackTransactions, version, ...settings } = moduleOptions;
    // Unlike the module's check, this one refuses `backend`.
    resolveSettings(settings);
    checkOptions(moduleOptions);
    const driver = lockDriverToken(name);
    return moduleOf(name, { leadership, records, requestScope, trackTransactions, version }, [
      // A factory, so that each application gets its own driver.
      { provide: driver, useFactory: () => new LockDriver(settings, name) },
      { provide: lockServiceToken(name), inject: [driver], useFactory: ({ locks }: LockDriver) => locks },
    ]);
  }
}

function moduleOf(
  name: string | undefined,
  companionSettings: CompanionSettings,
  services: readonly NamedProvider[],
): DynamicModule {
  const settings = { provide: Symbol('settings'), useValue: companionSettings };
  return {
    module: LockTestingModule,
    global: true,
    // getters, as in LockModule
    get providers() {
      return [...services, settings, ...companionProviders(name, settings.provide).providers];
    },
    get exports() {
      return [
        ...services.map(({ provide }) => provide),
        ...companionProviders(name, settings.provide).exports,
      ];
    },
  };
}

/**
 * Returns the injection token of a lock service's driver: the `LockDriver` class, or a symbol for a named
 * service.
 */
export function lockDriverToken(name?: string): InjectionToken<LockDriver> {
  return name === undefined ? LockDriver : serviceToken('driver', name);
}
