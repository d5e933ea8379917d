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
import { memory } from '../backends/memory/index.js';
import type { LockBackend } from '../seam/lock-backend.js';
import { LockConfigurationError, show } from '../seam/errors.js';
import { flag, refuseUnknown } from '../core/options.js';
import { SETTING_NAMES, settingsOf, type LockSettings } from '../core/settings.js';
import { withdrawRequests } from '../locks/service-property.js';
import { DrainModule } from './drain.module.js';
import { ElectionPlan, type LeadershipSettings } from '../leadership/leadership-settings.js';
import { leaderServiceToken } from '../leadership/leader.tokens.js';
import { lockParts, type PartSettings } from './lock.parts.js';
import { LockService } from '../locks/lock.service.js';
import { shardServiceToken } from '../jobs/shard.tokens.js';
import { checkName, isLockServiceToken, lockServiceToken } from '../locks/lock.tokens.js';

/** What a lock service is set up with. */
export interface LockModuleOptions extends LockSettings {
  /** Where the locks are kept. Default: `memory()`, inside this process. */
  readonly backend?: LockBackend;
  /** How leaders are elected. */
  readonly leadership?: LeadershipSettings;
  /** Whether the runs of guarded jobs are recorded, where the backend can keep that. Default true. */
  readonly records?: boolean;
  /** Whether a global interceptor makes each request a boundary for `holdUntil: 'request'`. Default true. */
  readonly requestScope?: boolean;
  /**
   * Of the application, for people who look which replica has which: 1 to 50 characters. Default: what npm says when it has
   * started the process, from package.json.
   */
  readonly version?: string;
}

/** What has to be known before the options of `forRootAsync` are. */
export interface LockModuleExtras {
  /** For a further, independent lock service: `@InjectLocks(name)`, `{ locks: name }`. Default: none. */
  readonly name?: string;
  /** Whether all modules see it without importing it. Default true. */
  readonly global?: boolean;
}

/** Makes the options of a lock service, as a provider. */
export interface LockOptionsFactory {
  /** Called once, at the start of the application; what it rejects with stops that. */
  createLockOptions(): LockModuleOptions | Promise<LockModuleOptions>;
}

/** How the options of a lock service come about; one of `useFactory`, `useClass`, `useExisting`. */
export interface LockModuleAsyncOptions extends LockModuleExtras, Pick<ModuleMetadata, 'imports'> {
  /** The providers that are the arguments of `useFactory`, in their order. Default: none. */
  readonly inject?: (InjectionToken | OptionalFactoryDependency)[];
  /** Makes the options; its arguments are what `inject` names, of which TypeScript knows nothing. */
  readonly useFactory?: (...args: never[]) => LockModuleOptions | Promise<LockModuleOptions>;
  /** A class that makes the options; it is instantiated for that. */
  readonly useClass?: Type<LockOptionsFactory>;
  /** A provider of one of the `imports` that makes the options. */
  readonly useExisting?: InjectionToken<LockOptionsFactory>;
}

const BACKEND_METHODS: readonly Exclude<keyof LockBackend, 'traits'>[] = [
  'start',
  'claim',
  'abandon',
  'renew',
  'release',
  'inspect',
  'list',
  'evict',
  'nodes',
  'stop',
];

const LONGEST_VERSION = 50;

const SETTINGS: ReadonlySet<string> = new Set([
  'backend',
  ...SETTING_NAMES,
  'leadership',
  'records',
  'version',
  'requestScope',
]);
const ROOT_SETTINGS: ReadonlySet<string> = new Set([...SETTINGS, 'name', 'global']);

const ASYNC_OPTIONS: ReadonlySet<string> = new Set([
  'name',
  'global',
  'imports',
  'inject',
  'useFactory',
  'useClass',
  'useExisting',
]);

/** Options that nobody asks for before a lock service is made of them: one that a test overrides needs none. */
class OptionsSource implements PartSettings {
  constructor(
    private readonly make: () => LockModuleOptions | Promise<LockModuleOptions>,
    private given?: LockModuleOptions,
  ) {}

  get leadership(): LeadershipSettings | undefined {
    return this.given?.leadership;
  }

  get records(): boolean | undefined {
    return this.given?.records;
  }

  get requestScope(): boolean | undefined {
    return this.given?.requestScope;
  }

  get version(): string | undefined {
    return (
      this.given?.version ?? (process.env['npm_package_version']?.slice(0, LONGEST_VERSION) || undefined)
    );
  }

  async take(): Promise<LockModuleOptions> {
    return (this.given ??= await this.make());
  }
}

/** Provides `LockService` to an application, and to the decorators of this package. */
@Module({ imports: [DrainModule] })
export class LockModule {
  /** @internal */
  constructor(@Optional() @Inject(ModulesContainer) modules?: ModulesContainer) {
    if (modules) refuseTwins(modules);
  }

  /** @throws LockConfigurationError at once, when an option is wrong */
  static forRoot(options: LockModuleOptions & LockModuleExtras = {}): DynamicModule {
    checkObject(options);
    refuseUnknown('setting', options, ROOT_SETTINGS);
    const { name, global, ...rest } = options;
    checkExtras(name, global);
    checkOptions(rest);
    const optionsToken = optionsTokenOf(name);
    const source = new OptionsSource(() => rest, rest);
    return moduleOf({ name, global }, [{ provide: optionsToken, useValue: source }], optionsToken);
  }

  /**
   * The same with options that depend on other providers. Guarded methods of those classes, and of those that their
   * constructors take, work from `onModuleInit` on. Keep guarded methods out of what is needed by a token that is no class,
   * or by a factory: Nest 11 would wait for it for ever.
   *
   * @example
   * LockModule.forRootAsync({
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({ backend: redis(config.getOrThrow('REDIS_URL')) }),
   * })
   */
  static forRootAsync(options: LockModuleAsyncOptions): DynamicModule {
    checkObject(options);
    const { name, global, imports = [] } = options;
    checkExtras(name, global);
    const unknown = Object.keys(options).find((option) => !ASYNC_OPTIONS.has(option));
    if (unknown !== undefined) {
      throw new LockConfigurationError(
        `LockModule.forRootAsync has no option ${show(unknown)}; there are ${[...ASYNC_OPTIONS].join(', ')}. Settings like ttl belong in what the factory returns.`,
      );
    }
    const optionsToken = optionsTokenOf(name);
    const services = [lockServiceToken(name), leaderServiceToken(name), shardServiceToken(name)];
    for (const type of neededBy(options)) withdrawRequests(type, services);
    return moduleOf({ name, global, imports }, optionsProviders(options, optionsToken), optionsToken);
  }
}

function moduleOf(
  extras: { name?: string | undefined; global?: boolean | undefined; imports?: ModuleMetadata['imports'] },
  options: Provider[],
  optionsToken: symbol,
): DynamicModule {
  const { name, global = true, imports = [] } = extras;
  const token = lockServiceToken(name);
  const service: Provider = {
    provide: token,
    inject: [optionsToken],
    useFactory: async (source: OptionsSource) => makeService(await source.take(), name),
  };
  return {
    module: LockModule,
    global,
    imports,
    // getters: Nest reads them when the application starts, and all copies of this package have been loaded
    get providers() {
      return [...options, service, ...lockParts(name, optionsToken).providers];
    },
    get exports() {
      return [token, ...lockParts(name, optionsToken).exports];
    },
  };
}

function optionsTokenOf(name: string | undefined): symbol {
  return Symbol(`options of ${String(lockServiceToken(name))}`);
}

function optionsProviders(options: LockModuleAsyncOptions, token: symbol): Provider[] {
  const { useFactory, useClass, useExisting, inject = [] } = options;
  const given = [useFactory, useClass, useExisting].filter((way) => way !== undefined);
  if (given.length !== 1) {
    throw new LockConfigurationError(
      `LockModule.forRootAsync was given ${given.length} of useFactory, useClass and useExisting; give exactly one.`,
    );
  }
  if (!useFactory && options.inject) {
    throw new LockConfigurationError(
      'LockModule.forRootAsync was given inject, which is for the arguments of useFactory; a class is injected by its constructor.',
    );
  }
  if (useFactory) {
    const source = (...args: never[]): OptionsSource => new OptionsSource(() => useFactory(...args));
    return [{ provide: token, inject, useFactory: source as (...args: unknown[]) => OptionsSource }];
  }
  const factory = useClass ?? (useExisting as InjectionToken<LockOptionsFactory>);
  const made: Provider = {
    provide: token,
    inject: [factory],
    useFactory: (maker: LockOptionsFactory) => new OptionsSource(() => maker.createLockOptions()),
  };
  return useClass ? [made, useClass] : [made];
}

/** What has to be there before the options are. */
function neededBy({ inject = [], useClass, useExisting }: LockModuleAsyncOptions): readonly unknown[] {
  const tokens = inject.map((item) => (typeof item === 'object' && 'token' in item ? item.token : item));
  return [useClass, useExisting, ...tokens];
}

function checkObject(options: unknown): void {
  if (typeof options === 'object' && options !== null && !Array.isArray(options)) return;
  throw new LockConfigurationError(`The options of LockModule are ${show(options)}; give an object.`);
}

function checkExtras(name: string | undefined, global: unknown): void {
  if (name !== undefined) checkName(name);
  if (global === undefined || typeof global === 'boolean') return;
  throw new LockConfigurationError(`global is ${show(global)}; give true or false.`);
}

/** @throws LockConfigurationError when an option is wrong */
function checkOptions(options: LockModuleOptions): void {
  checkObject(options);
  const misplaced = ['name', 'global'].find((extra) => extra in options);
  if (misplaced !== undefined) {
    throw new LockConfigurationError(
      `${misplaced} has to be known before the factory runs; give it to LockModule.forRootAsync beside the factory.`,
    );
  }
  refuseUnknown('setting', options, SETTINGS);
  const { backend, leadership, records, version, requestScope, ...settings } = options;
  flag('requestScope', requestScope, true);
  if (records !== undefined && typeof records !== 'boolean')
    throw new LockConfigurationError(`records is ${show(records)}; give true or false.`);
  const isVersion = typeof version === 'string' && version.length > 0 && version.length <= LONGEST_VERSION;
  if (version !== undefined && !isVersion)
    throw new LockConfigurationError(
      `version is ${show(version)}; give that of your application, like '2.3.1'.`,
    );
  const { identity } = settingsOf(settings);
  if (leadership !== undefined) new ElectionPlan(leadership, identity);
  if (backend === undefined) return;
  const isBackend = typeof backend === 'object' && backend !== null;
  const missing = BACKEND_METHODS.find((method) => !isBackend || typeof backend[method] !== 'function');
  if (missing === undefined) return;
  throw new LockConfigurationError(
    `backend is ${show(backend)} without ${missing}(); give memory(), redis(…), or another LockBackend.`,
  );
}

/** @throws LockConfigurationError when an option is wrong */
function makeService(options: LockModuleOptions, name: string | undefined): LockService {
  checkOptions(options);
  const {
    backend = memory(),
    leadership: _leadership,
    records: _records,
    version: _version,
    requestScope: _requestScope,
    ...settings
  } = options;
  return new LockService(backend, settings, name);
}

/** Of two services by one name that all modules see, nobody could say which one a class gets. */
function refuseTwins(modules: ModulesContainer): void {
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

/** Who imports the modules that provide it, as far as their decorators say. */
function importers(modules: ModulesContainer, token: symbol): string {
  const names = [...modules.values()].flatMap(({ metatype }) => {
    const imports = [Reflect.getMetadata('imports', metatype)].flat() as readonly Partial<DynamicModule>[];
    return imports.filter((one) => one?.exports?.includes(token)).map(() => metatype.name);
  });
  return names.length > 0 ? ` They are imported by ${names.join(' and ')}.` : '';
}
