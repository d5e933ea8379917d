import { LockConfigurationError } from '../../common/errors/errors.js';
import type { ServiceRuntime } from '../service-runtime.js';
import type { OncePolicy } from './once-options.js';

/**
 * Returns the parts of a lock service that run once-per-key calls.
 *
 * @throws LockConfigurationError if the service cannot keep the policy's markers
 */
export function onceRuntimeOf(
  { context, onceCalls }: ServiceRuntime,
  policy: OncePolicy,
): Pick<ServiceRuntime, 'calls' | 'context'> {
  if (!onceCalls)
    throw new LockConfigurationError(
      'The lock service comes from an older release of nestjs-interlock, which cannot run work once per key; import LockModule from the same release as OncePerKey. Nothing has run.',
    );
  policy.assertSupported(context.traits);
  return { context, calls: onceCalls };
}
