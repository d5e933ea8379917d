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
  /** Lets a test advance its manual clock during each step, so that the shutdown timeouts expire. */
  readonly runShutdownStep?: Shutdown['runStep'];
  /** Returns the runner of once-per-key calls, given that of `@Locked`. */
  readonly onceCalls?: (lockedCalls: GuardedCallRunner) => GuardedCallRunner;
}
