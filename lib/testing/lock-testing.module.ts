/** The Nest module that replaces `LockModule` in tests. */
import { Module, type DynamicModule, type InjectionToken, type Provider, type Type } from '@nestjs/common';
import { resolveSettings } from '../core/settings.js';
import { DrainModule } from '../module/drain.module.js';
import type { LeadershipSettings } from '../leadership/leadership-settings.js';
import { companionProviders } from '../module/companion-providers.js';
import { lockServiceToken, serviceToken } from '../nest/tokens/lock.tokens.js';
import { LockDriver, type LockDriverSettings } from './lock-driver.js';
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
@Module({ imports: [DrainModule] })
export class LockTestingModule {
  /**
   * Grants every lock immediately, for testing the guarded code itself. Decorators and interceptors run the
   * method with a real lease, but there is no mutual exclusion.
   *
   * @example
   * const app = await Test.createTestingModule({
   *   imports: [LockTestingModule.passThrough()],
   *   providers: [Orders],
   * }).compile();
   */
  static passThrough(options: LockTestingOptions = {}): DynamicModule {
    const { name } = options;
    return moduleOf(options, [{ provide: lockServiceToken(name), useFactory: passThroughLocks }]);
  }

  /**
   * Provides real locks under the test's control, for testing contention, lock loss and server outages. Control
   * them through the {@link LockDriver}, which this module also provides.
   *
   * @throws LockConfigurationError synchronously if a setting is invalid
   *
   * @example
   * const app = await Test.createTestingModule({ imports: [LockTestingModule.driven()], providers: [Orders] }).compile();
   * const driver = app.get(LockDriver);
   * await driver.occupy('order:7');
   */
  static driven(options: LockDriverSettings & LockTestingOptions = {}): DynamicModule {
    const { name, leadership: _leadership, ...settings } = options;
    resolveSettings(settings);
    const driver = lockDriverToken(name);
    return moduleOf(options, [
      // A factory, so that each application gets its own driver.
      { provide: driver, useFactory: () => new LockDriver(settings, name) },
      { provide: lockServiceToken(name), inject: [driver], useFactory: ({ locks }: LockDriver) => locks },
    ]);
  }
}

function moduleOf(
  { name, leadership }: LockTestingOptions,
  services: readonly NamedProvider[],
): DynamicModule {
  const settings = { provide: Symbol('leadership'), useValue: { leadership } };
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
