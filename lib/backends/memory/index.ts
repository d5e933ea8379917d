/** Creates the in-process backend. */
import type { Clock } from '../../common/time/clock.js';
import { optionNames } from '../../common/input/option-names.js';
import { moduleRemedyFor } from '../shared/connection/option-spellings.js';
import { ignoredOptions } from '../shared/connection/ignored-options.js';
import { coerceOptions } from '../../common/input/option-values.js';
import type { Duration } from '../../common/input/duration.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { lockDelayMsOf } from '../shared/lock-settings.js';
import { MemoryBackend } from './memory-backend.js';
import { MemoryServer } from './memory-server.js';
import { withWrittenOptions } from '../../spi/written-options.js';

export { MemoryServer } from './memory-server.js';

/** The options of {@link memory}. */
export interface MemoryOptions {
  /** Clock used for lease expiry. Default: the clock of the first service that starts the backend. */
  readonly clock?: Clock;
  /** Lock state to share between several backends in one process. Default: a new server. */
  readonly server?: MemoryServer;
  /**
   * How long a key stays unavailable after a lease expires. Does not apply after a release. At most one hour.
   * Default 0.
   */
  readonly lockDelay?: Duration;
}

const OPTIONS = optionNames<MemoryOptions>({ clock: true, server: true, lockDelay: true });

/**
 * Creates an in-process backend with the semantics of a real server: a FIFO wait queue, all three lock modes,
 * expiring leases and strictly increasing fencing tokens. This is the default backend, for development, tests
 * and single-process applications.
 *
 * Services that share an instance exclude each other.
 *
 * @throws LockConfigurationError if `lockDelay` is invalid
 *
 * @example
 * LockModule.forRoot({ backend: memory() })
 */
export function memory(options: MemoryOptions = {}): LockBackend {
  const server = options.server ?? new MemoryServer(options.clock ? { clock: options.clock } : {});
  const warnings = ignoredOptions('memory', options, (name) =>
    OPTIONS.has(name) ? undefined : (moduleRemedyFor(name) ?? 'Remove it.'),
  );
  const backend = new MemoryBackend(server, lockDelayMsOf(coerceOptions(options)), warnings);
  return withWrittenOptions(backend, { lockDelay: options.lockDelay });
}
