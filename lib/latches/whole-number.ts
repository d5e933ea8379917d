import { LockConfigurationError, show } from '../common/errors.js';

/** @throws LockConfigurationError unless the value is an integer from `min` to `max` */
export function checkInteger(option: string, value: unknown, min: number, max: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw new LockConfigurationError(`${option} is ${show(value)}; expected an integer from ${min} to ${max}.`);
}
