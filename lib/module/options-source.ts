import { randomUUID } from 'node:crypto';
import { memory } from '../backends/memory/index.js';
import { LockConfigurationError } from '../common/errors/errors.js';
import { coerceOptions, unquote } from '../common/input/option-values.js';
import { systemClock } from '../common/time/clock.js';
import type { LeadershipSettings } from '../leadership/leadership-settings.js';
import { LockService } from '../locks/lock.service.js';
import { RUNTIME } from '../locks/service-runtime.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { StartupWaits } from '../runtime/startup-waits.js';
import type { LockBackend } from '../spi/lock-backend.js';
import type { CompanionSettings } from './companion-providers.js';
import { checkOptions, MAX_VERSION_LENGTH, type LockModuleOptions } from './module-options.js';

/**
 * Resolves the options lazily, so that the user's factory never runs if a test overrides the lock service.
 *
 * `ConfigurableModuleBuilder` does not fit: it runs the factory eagerly and accepts several `use*` options at once.
 */
export class OptionsSource implements CompanionSettings {
  private readonly id = randomUUID();
  /**
   * One per application: tests start several from one `forRoot` call. A runtime identifies its service even if Nest's
   * `instrument` option has replaced that with a proxy.
   */
  private readonly runtimes = new WeakSet<object>();

  constructor(
    private readonly create: () => LockModuleOptions | Promise<LockModuleOptions>,
    private options?: LockModuleOptions,
  ) {}

  get leadership(): LeadershipSettings | undefined {
    return this.options?.leadership;
  }

  get records(): boolean | undefined {
    return this.options?.records;
  }

  get requestScope(): boolean | undefined {
    return this.options?.requestScope;
  }

  get trackTransactions(): boolean | undefined {
    return this.options?.trackTransactions;
  }

  get version(): string | undefined {
    return (
      this.options?.version ?? (process.env['npm_package_version']?.slice(0, MAX_VERSION_LENGTH) || undefined)
    );
  }

  /** Nest 10 merges dynamic modules whose JSON is equal, and treats all unserializable backends as equal. */
  toJSON(): string {
    return this.id;
  }

  /** The options that a service was created from; undefined if a test has replaced it. */
  settingsOf(service: LockService): LockModuleOptions | undefined {
    return this.runtimes.has(service[RUNTIME]) ? this.options : undefined;
  }

  async createService(name: string | undefined): Promise<LockService> {
    const options = (this.options ??= coerceOptions(await this.callFactory()));
    const settings = checkOptions(options);
    const service = new LockService(options.backend ?? defaultBackend(), settings, name);
    service[RUNTIME].context.startupWaits?.begin();
    this.runtimes.add(service[RUNTIME]);
    return service;
  }

  private async callFactory(): Promise<LockModuleOptions> {
    const log = nestLogSink('LockModule');
    const waits = new StartupWaits(systemClock, (message) => log.warn(message));
    waits.begin();
    return waits.watch(Promise.resolve(this.create()), () => 'the factory of LockModule.forRootAsync');
  }
}

function defaultBackend(): LockBackend {
  if (unquote(process.env['NODE_ENV'] ?? '') !== 'production') return memory();
  throw new LockConfigurationError(
    'backend is required when NODE_ENV is production, because without one each instance would grant the same lock. Set one that all instances share, such as redis(url), or memory() if there is only one process.',
  );
}
