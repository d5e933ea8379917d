import { HealthProblems } from '../../core/health/health-problems.js';
import { resolveSettings } from '../../core/settings.js';
import { LockConfigurationError } from '../../common/errors.js';
import type { BackendTraits } from '../../spi/lock-backend.js';
import { GuardRunner, RUNNER, type RunnerOwner } from './guard-runner.js';
import { LockEventLogger } from '../logging/lock-event-logger.js';

const NO_BACKEND: BackendTraits = {
  name: 'none',
  modes: ['exclusive', 'shared', 'permits'],
  fence: 'strict',
  wakeUp: 'poll',
  pollMs: 1_000,
  remote: false,
};

/** Returns a lock service's runner. A partial test double gets one that allows startup but rejects guarded calls. */
export function runnerOf(locks: Partial<RunnerOwner>): GuardRunner {
  return locks[RUNNER] ?? refusingRunner();
}

function refusingRunner(): GuardRunner {
  const refuse = (): never => {
    throw new LockConfigurationError(
      'The injected provider is not a LockService, so guarded methods cannot run. In tests, use LockTestingModule from nestjs-interlock/testing.',
    );
  };
  const settings = resolveSettings({});
  const log = new LockEventLogger(settings.clock, 'LockService');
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
