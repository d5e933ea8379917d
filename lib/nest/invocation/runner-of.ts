import { HealthProblems } from '../../core/health/health-problems.js';
import { settingsOf } from '../../core/settings.js';
import { LockConfigurationError } from '../../common/errors.js';
import type { BackendTraits } from '../../spi/lock-backend.js';
import { GuardRunner, RUNNER, type Guarding } from './guard-runner.js';
import { LockLog } from '../logging/lock.log.js';

const NO_BACKEND: BackendTraits = {
  name: 'none',
  modes: ['exclusive', 'shared', 'permits'],
  fence: 'strict',
  wakeUp: 'poll',
  pollMs: 1_000,
  remote: false,
};

/**
 * The runner of a lock service. Tests put objects with a method or two in the place of one: an application comes up with
 * them, and whatever is guarded is refused.
 */
export function runnerOf(locks: Partial<Guarding>): GuardRunner {
  return locks[RUNNER] ?? refusingRunner();
}

function refusingRunner(): GuardRunner {
  const refuse = (): never => {
    throw new LockConfigurationError(
      'The injected provider is not a LockService, so guarded methods cannot run. In tests, use LockTestingModule from nestjs-interlock/testing.',
    );
  };
  const settings = settingsOf({});
  const log = new LockLog(settings.clock, 'LockService');
  return new GuardRunner({
    settings,
    backend: { traits: NO_BACKEND },
    life: { start: refuse, ask: refuse, problems: new HealthProblems() },
    terms: refuse,
    request: refuse,
    guard: refuse,
    within: refuse,
    events: { alert: refuse },
    log,
  });
}
