import { Inject } from '@nestjs/common';
import { lockServiceToken } from '../nest/tokens/lock.tokens.js';

/**
 * Injects the `LockService` registered under `name`, or the default one.
 *
 * @example
 * constructor(@InjectLocks('billing') private readonly locks: LockService) {}
 */
export function InjectLocks(name?: string): PropertyDecorator & ParameterDecorator {
  return Inject(lockServiceToken(name));
}
