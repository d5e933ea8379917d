/** The root module: provides a lock service with its companion services. */
import {
  Inject,
  Module,
  Optional,
  type DynamicModule,
  type InjectionToken,
  type ModuleMetadata,
  type OptionalFactoryDependency,
  type Provider,
  type Type,
} from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { NestProviders } from '../nest/discovery/nest-providers.js';
import { LockConfigurationError, show } from '../common/errors/errors.js';
import { coerceOptions } from '../common/input/option-values.js';
import { flag, readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { leaderServiceToken } from '../leadership/leader.tokens.js';
import { LockErrorsModule } from '../locks/lock-errors.module.js';
import type { LockService } from '../locks/lock.service.js';
import {
  checkName,
  isLockServiceToken,
  jobRuntimeToken,
  lockServiceToken,
} from '../nest/tokens/lock.tokens.js';
import { shardServiceToken } from '../sharding/shard.tokens.js';
import { companionProviders, LIBRARY_HOOKS } from './companion-providers.js';
import { DrainModule } from './drain.module.js';
import {
  checkObject,
  checkOptions,
  ROOT_SETTINGS,
  type LockModuleExtras,
  type LockModuleOptions,
} from './module-options.js';
import { OptionDependencies, supplierOfOptionDependencies } from './option-dependencies.js';
import { OptionsSource } from './options-source.js';
import { StartupReport } from './startup-report.js';
import type { LibraryHooks } from '../integrations/library-hooks.js';

export type { LockModuleExtras, LockModuleOptions };

/** A provider that creates the options of a lock service. */
export interface LockOptionsFactory {
  /** Called once at startup. A rejection fails startup. */
  createLockOptions(): LockModuleOptions | Promise<LockModuleOptions>;
}

/** The options of `forRootAsync`. Set exactly one of `useFactory`, `useClass` and `useExisting`. */
export interface LockModuleAsyncOptions extends LockModuleExtras, Pick<ModuleMetadata, 'imports'> {
  /** The providers passed to `useFactory`, in order. Default: none. */
  readonly inject?: (InjectionToken | OptionalFactoryDependency)[];
  /** Creates the options from the providers in `inject`. Argument types are not checked. */
  readonly useFactory?: (...args: never[]) => LockModuleOptions | Promise<LockModuleOptions>;
  /** An options factory class to instantiate. */
  readonly useClass?: Type<LockOptionsFactory>;
  /** An existing options factory from one of the `imports`. */
  readonly useExisting?: InjectionToken<LockOptionsFactory>;
}

const ASYNC_OPTIONS = optionNames<LockModuleAsyncOptions>({
  name: true,
  global: true,
  imports: true,
  inject: true,
  useFactory: true,
  useClass: true,
  useExisting: true,
});

/** Provides `LockService` to an application, and to the decorators of this package. */
@Module({ imports: [DrainModule, LockErrorsModule] })
export class LockModule {
  /** @internal */
  constructor(@Optional() @Inject(ModulesContainer) modules?: ModulesContainer) {
    if (modules) rejectDuplicateServices(modules);
  }

  /**
   * Registers the lock service and its leader, job and shard services. Import it once, in the root module; it is
   * global. Without `backend`, locks are local to this process, and startup fails if `NODE_ENV` is 'production'.
   *
   * @throws LockConfigurationError immediately if an option is invalid
   *
   * @example
   * LockModule.forRoot({ backend: redis('redis://localhost:6379'), prefix: 'shop' })
   */
  static forRoot(options: LockModuleOptions & LockModuleExtras = {}): DynamicModule {
    checkObject(options);
    const { name, global, ...rest } = readOptions('setting', options, ROOT_SETTINGS);
    checkExtras(name, global);
    checkOptions(rest);
    const optionsToken = optionsTokenOf(name);
    const source = new OptionsSource(() => rest, rest);
    return moduleOf({ name, global }, () => [{ provide: optionsToken, useValue: source }], optionsToken);
  }

  /**
   * Like `forRoot`, with options that depend on other providers. Guarded methods of those providers and of
   * their dependencies work from `onModuleInit` on. List their modules in `imports`, even global ones.
   *
   * @example
   * LockModule.forRootAsync({
   *   imports: [ConfigModule],
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({
   *     backend: redis(config.getOrThrow<string>('REDIS_URL')),
   *     prefix: 'shop',
   *   }),
   * })
   */
  static forRootAsync(options: LockModuleAsyncOptions): DynamicModule {
    checkObject(options);
    const { name, global, imports = [] } = coerceOptions(options);
    checkExtras(name, global);
    const unknown = Object.keys(options).find((option) => !ASYNC_OPTIONS.has(option));
    if (unknown !== undefined) {
      throw new LockConfigurationError(
        `LockModule.forRootAsync has no option ${show(unknown)}; expected one of: ${[...ASYNC_OPTIONS].join(', ')}. Settings like ttl belong in the factory's result.`,
      );
    }
    const optionsToken = optionsTokenOf(name);
    const services = [lockServiceToken, leaderServiceToken, shardServiceToken, jobRuntimeToken].map((token) =>
      token(name),
    );
    const providers = optionsProviders(options, optionsToken);
    // The options may depend on a provider with guarded methods, which depends on these services in turn. That cycle
    // would hang the startup, so such a provider gets the services later instead of by injection.
    const dependencies = new OptionDependencies(optionsToken, services);
    const prepare = (): Provider[] => {
      dependencies.detachDeclared({ imports, providers });
      return [...providers, dependencies.provider, supplierOfOptionDependencies(optionsToken, name)];
    };
    return moduleOf({ name, global, imports }, prepare, optionsToken);
  }
}

/**
 * Builds the module for both `forRoot` and `forRootAsync`.
 *
 * @param createOptionsProviders returns the providers for `optionsToken`; called when Nest reads the module
 */
function moduleOf(
  extras: { name?: string | undefined; global?: boolean | undefined; imports?: ModuleMetadata['imports'] },
  createOptionsProviders: () => Provider[],
  optionsToken: symbol,
): DynamicModule {
  const { name, global = true, imports = [] } = extras;
  const token = lockServiceToken(name);
  const service: Provider = {
    provide: token,
    inject: [optionsToken],
    useFactory: (source: OptionsSource) => source.createService(name),
  };
  const report: Provider = {
    provide: Symbol('startup report'),
    inject: [token, optionsToken, LIBRARY_HOOKS, ModulesContainer],
    useFactory: (
      locks: LockService,
      source: OptionsSource,
      libraries: LibraryHooks,
      modules: ModulesContainer,
    ) => new StartupReport(locks, source, libraries, new NestProviders(modules), name),
  };
  return {
    module: LockModule,
    global,
    imports,
    // The providers depend on which other copies of this package are loaded. As getters, they are computed when Nest
    // reads them at startup, and all copies are loaded by then.
    get providers() {
      return [
        ...createOptionsProviders(),
        service,
        report,
        ...companionProviders(name, optionsToken).providers,
      ];
    },
    get exports() {
      return [token, ...companionProviders(name, optionsToken).exports];
    },
  };
}

function optionsTokenOf(name: string | undefined): symbol {
  return Symbol(`options of ${String(lockServiceToken(name))}`);
}

/** Turns `useFactory`, `useClass` or `useExisting` into the providers that supply the options under `token`. */
function optionsProviders(options: LockModuleAsyncOptions, token: symbol): Provider[] {
  const { useFactory, useClass, useExisting, inject = [] } = options;
  const given = [useFactory, useClass, useExisting].filter((way) => way !== undefined);
  if (given.length !== 1) {
    throw new LockConfigurationError(
      `LockModule.forRootAsync was given ${given.length} of useFactory, useClass and useExisting; expected exactly one.`,
    );
  }
  if (!useFactory && options.inject) {
    throw new LockConfigurationError(
      'LockModule.forRootAsync was given inject, which applies only to useFactory; remove it and use constructor injection in the class.',
    );
  }
  if (useFactory) {
    const source = (...args: never[]): OptionsSource => new OptionsSource(() => useFactory(...args));
    return [{ provide: token, inject, useFactory: source as (...args: unknown[]) => OptionsSource }];
  }
  const factory = useClass ?? (useExisting as InjectionToken<LockOptionsFactory>);
  const provider: Provider = {
    provide: token,
    inject: [factory],
    useFactory: (instance: LockOptionsFactory) => new OptionsSource(() => instance.createLockOptions()),
  };
  return useClass ? [provider, useClass] : [provider];
}

function checkExtras(name: string | undefined, global: unknown): void {
  if (name !== undefined) checkName(name);
  flag('global', global, true);
}

/** Rejects two global lock services with the same name, because injection would be ambiguous. */
function rejectDuplicateServices(modules: ModulesContainer): void {
  const owners = new Map<unknown, string>();
  for (const { metatype, isGlobal, providers } of modules.values()) {
    if (!isGlobal) continue;
    for (const token of providers.keys()) {
      if (!isLockServiceToken(token)) continue;
      const owner = owners.get(token);
      owners.set(token, metatype.name);
      if (owner === undefined) continue;
      throw new LockConfigurationError(
        `Two global modules (${owner} and ${metatype.name}) provide ${token.description}; import one of them, once, or give them different names. To replace the locks of an application in a test, override the provider lockServiceToken().${importers(modules, token)}`,
      );
    }
  }
}

/**
 * Returns a sentence for an error message that names the modules which import a provider of the token, or '' if none
 * does. Only the `imports` in their `@Module` metadata are searched.
 */
function importers(modules: ModulesContainer, token: symbol): string {
  const names = [...modules.values()].flatMap(({ metatype }) => {
    const imports = [Reflect.getMetadata('imports', metatype)].flat() as readonly Partial<DynamicModule>[];
    return imports.filter((one) => one?.exports?.includes(token)).map(() => metatype.name);
  });
  return names.length > 0 ? ` They are imported by ${names.join(' and ')}.` : '';
}
