/** The options of `LockModule`, and their validation. */
import { LockConfigurationError, show } from '../common/errors/errors.js';
import { flag, assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { SETTING_NAMES, resolveSettings, type LockSettings } from '../core/input/settings.js';
import { ElectionConfig, type LeadershipSettings } from '../leadership/leadership-settings.js';
import type { LockBackend } from '../spi/lock-backend.js';

/** The options of a lock service. */
export interface LockModuleOptions extends LockSettings {
  /**
   * The lock backend. Required if `NODE_ENV` is 'production'; elsewhere the default is `memory()`, which is local to
   * this process.
   */
  readonly backend?: LockBackend | undefined;
  /** Leader election settings. */
  readonly leadership?: LeadershipSettings;
  /** Whether to record the runs of guarded jobs, if the backend supports it. Default true. */
  readonly records?: boolean;
  /**
   * Whether each request is a boundary for `holdUntil: 'request'`. By default, only the requests of
   * classes that declare that option or inject `LockService`, directly or through their dependencies.
   */
  readonly requestScope?: boolean;
  /**
   * Whether to find the application's database libraries and wrap their transaction methods. Default true. If every lock
   * service sets it to false, only the transactions of `trackTransaction` and `trackTransactionsOf` keep their locks.
   */
  readonly trackTransactions?: boolean;
  /**
   * The application version shown for this instance, 1 to 50 characters. Default: the package.json version, if
   * npm started the process.
   */
  readonly version?: string;
}

/** Options that must be known before the `forRootAsync` factory runs. */
export interface LockModuleExtras {
  /** Names an additional, independent service, for `@InjectLocks(name)` and `{ locks: name }`. Default: none. */
  readonly name?: string;
  /** Whether the module is global. Default true. */
  readonly global?: boolean;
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

export const MAX_VERSION_LENGTH = 50;

const SETTINGS: ReadonlySet<string> = new Set([
  'backend',
  ...SETTING_NAMES,
  ...optionNames<Omit<LockModuleOptions, 'backend' | keyof LockSettings>>({
    leadership: true,
    records: true,
    version: true,
    requestScope: true,
    trackTransactions: true,
  }),
]);
export const ROOT_SETTINGS: ReadonlySet<string> = new Set([
  ...SETTINGS,
  ...optionNames<LockModuleExtras>({ name: true, global: true }),
]);

export function checkObject(options: unknown): void {
  if (typeof options === 'object' && options !== null && !Array.isArray(options)) return;
  throw new LockConfigurationError(`The options of LockModule are ${show(options)}; expected an object.`);
}

/** Validates all options, and returns those that are settings of the lock service. */
export function checkOptions(options: LockModuleOptions): LockSettings {
  checkObject(options);
  const misplaced = ['name', 'global'].find((extra) => extra in options);
  if (misplaced !== undefined) {
    throw new LockConfigurationError(
      `${misplaced} must be known before the factory runs; pass it directly to LockModule.forRootAsync.`,
    );
  }
  assertKnownKeys('setting', options, SETTINGS);
  const { backend, leadership, records, version, requestScope, trackTransactions, ...settings } = options;
  flag('requestScope', requestScope, true);
  flag('trackTransactions', trackTransactions, true);
  flag('records', records, true);
  const isVersion = typeof version === 'string' && version.length > 0 && version.length <= MAX_VERSION_LENGTH;
  if (version !== undefined && !isVersion)
    throw new LockConfigurationError(
      `version is ${show(version)}; expected your application's version, such as '2.3.1'.`,
    );
  const { identity } = resolveSettings(settings);
  if (leadership !== undefined) new ElectionConfig(leadership, identity);
  if (backend === undefined) return settings;
  const isBackend = typeof backend === 'object' && backend !== null;
  const missing = BACKEND_METHODS.find((method) => !isBackend || typeof backend[method] !== 'function');
  if (missing === undefined) return settings;
  throw new LockConfigurationError(
    `backend is ${show(backend)} without ${missing}(); expected memory(), redis(…), or another LockBackend.`,
  );
}
