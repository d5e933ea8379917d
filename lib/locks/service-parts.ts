import type { ResolvedSettings } from '../core/input/settings.js';
import type { Clock } from '../common/time/clock.js';
import type { LogSink } from '../nest/logging/log-sink.js';
import type { Shutdown } from '../runtime/shutdown.js';
import type { GuardedCallRunner } from './service-runtime.js';

/** The collaborators of a lock service that the test utilities or the CLI replace. */
export interface ServiceParts {
  /** The clock of queues, signals and latches. Default: that of the settings. */
  readonly featureClock?: Clock;
  /** Default: Nest's logger. */
  readonly logSink?: LogSink;
  readonly shutdown?: (settings: ResolvedSettings) => Shutdown;
  /** Returns the runner of once-per-key calls, given that of `@Locked`. */
  readonly onceCalls?: (lockedCalls: GuardedCallRunner) => GuardedCallRunner;
}
