/** Options of `take`, `takeMany` and `pop`, and their validation. */
import { durationMs, type Duration } from '../../common/input/duration.js';
import { optionNames } from '../../common/input/option-names.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import type { ReceiveOptions } from '../receive/pending-receive.js';
import { VISIBILITY, type ResolvedQueue } from './queue-settings.js';

/** Options for waiting for a message. */
export interface PopOptions {
  /** How long to wait if no message is available; `Infinity` waits indefinitely. Default 0. */
  readonly wait?: Duration;
  /** Cancels the wait when aborted. */
  readonly signal?: AbortSignal;
}

/** Options of `QueueService.take` and `takeMany`. */
export interface TakeOptions extends PopOptions {
  /**
   * Visibility timeout: how long the message stays hidden from other consumers after its last renewal. Default:
   * the queue's `visibility` ('30s').
   */
  readonly visibility?: Duration;
  /** Whether to renew the visibility timeout automatically until the message is settled. Default true. */
  readonly renew?: boolean;
}

export const POP = optionNames<PopOptions>({ wait: true, signal: true });
export const TAKE: ReadonlySet<string> = new Set([
  ...POP,
  ...optionNames<Omit<TakeOptions, keyof PopOptions>>({ visibility: true, renew: true }),
]);
export const TAKE_MANY: ReadonlySet<string> = new Set(['max', ...TAKE]);
const WAIT = { minMs: 0, maxMs: 30 * 86_400_000, endless: true };

/** @throws LockConfigurationError if an option is invalid */
export function resolveReceive(
  rules: ResolvedQueue,
  max: number,
  { wait = 0, visibility, signal, renew = true }: TakeOptions,
): ReceiveOptions {
  const waitMs = durationMs('wait', wait, WAIT);
  const visibilityMs = visibilityOf(rules, visibility);
  if (typeof renew !== 'boolean')
    throw new LockConfigurationError(`renew is ${show(renew)}; expected true or false.`);
  if (signal !== undefined && !(signal instanceof AbortSignal))
    throw new LockConfigurationError(`signal is ${show(signal)}; expected an AbortSignal.`);
  return { max, visibilityMs, waitMs, signal, renew };
}

export function visibilityOf(rules: ResolvedQueue, visibility: Duration | undefined): number {
  return visibility === undefined ? rules.visibilityMs : durationMs('visibility', visibility, VISIBILITY);
}
