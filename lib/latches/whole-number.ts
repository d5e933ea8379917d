import { LockConfigurationError, show } from '../common/errors.js';

/** @throws LockConfigurationError when it is no whole number from `least` to `most` */
export function wholeNumber(option: string, value: unknown, least: number, most: number): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= most) return value;
  throw new LockConfigurationError(
    `${option} is ${show(value)}; expected an integer from ${least} to ${most}.`,
  );
}
