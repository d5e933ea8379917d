/** Option parsing that several backends share. */
import { durationMs, type Duration } from '../../common/duration.js';

const DELAY = { minMs: 0, maxMs: 3_600_000 };

/** @throws LockConfigurationError unless it is a duration of at most one hour */
export function lockDelayMsOf({ lockDelay = 0 }: { readonly lockDelay?: Duration }): number {
  return durationMs('lockDelay', lockDelay, DELAY);
}

/** Omits the named options, leaving those for the driver. */
export function without(names: ReadonlySet<string>, given: object = {}): Record<string, unknown> {
  return Object.fromEntries(Object.entries(given).filter(([name]) => !names.has(name)));
}
