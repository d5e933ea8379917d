/** Describes a failed acquisition and converts it to events and errors. */
import { HeldLease } from '../lease/lease.js';
import type { LockEvent } from '../telemetry/events.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { HolderDetails } from '../holders/lock-info.js';
import { identityOf } from '../lease/owner.js';
import type { Refused } from './verdict.js';
import { LockError, LockTimeoutError, LockUnavailableError, quote } from '../../common/errors/errors.js';

/** The result of an acquisition, at every step. A busy key is no exception, because many callers expect it. */
export type AcquireResult = HeldLease | AcquireFailure;

/** Why a request for a key was not granted. */
export interface AcquireFailure {
  readonly name: string;
  readonly waitedMs: number;
  readonly verdict: Refused;
  /** Whether its `wait` was 0, so that `waitedMs` is only the time of one request. */
  readonly isSingleAttempt?: boolean;
  /** The holder, if it has described itself. `deadlock` has the keys of its cycle. */
  readonly holder?: {
    readonly owner: string;
    readonly details: HolderDetails;
    readonly deadlock?: readonly string[];
  };
  /** Whether a call in this process holds the key. */
  readonly heldLocally?: boolean;
  /** The keys that the caller held while it waited. */
  readonly callerHolds?: readonly string[];
  /** A holder that may itself be waiting for the caller. */
  readonly blockedBy?: 'inherited-transaction' | 'suspended-transaction' | 'manual-transaction';
  /** Whether a transaction of this process held or awaited the key, or was opened under it. */
  readonly involvesTransaction?: boolean;
}

export function eventOf(
  { name: key, waitedMs, verdict }: AcquireFailure,
  { mode, pattern }: Pick<ResolvedLockOptions, 'mode' | 'pattern'>,
): LockEvent {
  const subject = { key, mode, pattern, waitedMs };
  if (verdict.kind === 'busy') {
    const { holder } = verdict.busy;
    const who = holder === undefined ? {} : { holder };
    return { type: 'busy', ...subject, ...who, ...(verdict.unsent ? { unsent: true } : {}) };
  }
  if (verdict.kind !== 'unavailable') return { type: 'aborted', ...subject };
  const { certainty, error } = verdict;
  return { type: 'unavailable', ...subject, certainty, error };
}

/** Returns the error for the caller, with the holder, the time waited and a remedy. */
export function errorOf(failure: AcquireFailure): unknown {
  const { name, verdict } = failure;
  switch (verdict.kind) {
    case 'aborted':
      return verdict.reason ?? new LockError(`Waiting for ${quote(name)} was aborted.`, { key: name });
    case 'closed':
      return new LockUnavailableError(`Could not lock ${quote(name)}: the lock service is shutting down.`, {
        key: name,
      });
    case 'unavailable':
      return new LockUnavailableError(
        `Could not lock ${quote(name)}: ${verdict.error.message.replace(/\.$/, '')}. The guarded code did not run; ${remedy(verdict.certainty)}.`,
        { key: name, cause: verdict.error },
      );
    case 'busy':
      return timeoutError(failure, verdict);
  }
}

function remedy(certainty: 'denied' | 'unknown'): string {
  return certainty === 'denied'
    ? 'check that the lock server is up and accepts writes'
    : 'any lock that the request acquired is released in the background';
}

function timeoutError(
  failure: AcquireFailure,
  verdict: Extract<Refused, { kind: 'busy' }>,
): LockTimeoutError {
  const { name, waitedMs, heldLocally } = failure;
  const { unsent } = verdict;
  const { holder = failure.holder?.owner, expiresInMs } = verdict.busy;
  const { details: holderDetails, deadlock } = failure.holder ?? {};
  const details = { key: name, waitedMs: Math.round(waitedMs), holder, expiresInMs, holderDetails, deadlock };
  if (unsent && 'wanted' in unsent) {
    return new LockTimeoutError(
      `Could not lock ${quote(name)} within ${details.waitedMs} ms: the call had acquired only ${unsent.acquired} of its ${unsent.wanted} keys by then. Increase wait or pass fewer keys.`,
      details,
    );
  }
  if (unsent) {
    return new LockTimeoutError(
      `Could not lock ${quote(name)} within ${details.waitedMs} ms: the request was never sent, because ${unsent.ahead} requests were queued ahead of it in this process and only ${unsent.begun} had started. Increase wait or reduce concurrency.`,
      details,
    );
  }
  const who =
    holder === undefined
      ? heldLocally
        ? 'its lease is in use'
        : 'it is reserved for an earlier waiter'
      : `it is held by ${identityOf(holder)}`;
  const expiry =
    expiresInMs === undefined ? '' : ` (lease: ${Math.round(expiresInMs)} ms more, unless renewed)`;
  const effort =
    failure.isSingleAttempt || waitedMs < 1 ? 'on the first attempt' : `within ${details.waitedMs} ms`;
  return new LockTimeoutError(
    `Could not lock ${quote(name)} ${effort}: ${who}${expiry}. ${timeoutAdvice(failure)}${poolAdvice(failure)}${holderHint(failure)}`,
    details,
  );
}

/**
 * The details name other callers' keys, so they stay out of the message. GraphQL sends that to the client, and skips
 * exception filters for field resolvers.
 */
function holderHint({ holder }: AcquireFailure): string {
  if (!holder) return '';
  return holder.deadlock
    ? " Deadlock: holders wait for each other; see this error's deadlock and holderDetails."
    : " See this error's holderDetails.";
}

function poolAdvice({ involvesTransaction, blockedBy }: AcquireFailure): string {
  if (!involvesTransaction || blockedBy) return '';
  return ' Transactions use this key, so the connection pool may be exhausted: waiters keep their connections while the holder waits for one. Acquire the lock before opening the transaction, in every caller.';
}

function timeoutAdvice({ name, heldLocally, blockedBy, callerHolds = [] }: AcquireFailure): string {
  if (blockedBy === 'inherited-transaction')
    return 'The caller is detached work, and the transaction in which it was started holds the key until it commits. If that transaction awaits the work, each waits for the other: do not detach it.';
  if (blockedBy === 'suspended-transaction')
    return 'A suspended transaction around the caller holds the key until it commits. Join that transaction, or make this call after it.';
  if (blockedBy === 'manual-transaction')
    return 'A manual transaction of the same request holds the key until it commits, and this call is not known to be part of it. If it is, begin the transaction in the function that uses it, or wrap each transaction in locks.scope().';
  if (callerHolds.includes(name))
    return "The caller already holds this key and is waiting for itself. Set reentrant: 'serial' to share the lease.";
  if (callerHolds.length > 0)
    return `The caller holds ${callerHolds.slice(0, 5).map(quote).join(', ')} while it waits, which can deadlock. Acquire all keys in one call by passing an array.`;
  if (heldLocally)
    return 'The holder is another call in this process. If it awaits this call, nest both in using() or @Locked, because acquire() and detached() do not share a lock; otherwise retry when it has finished.';
  return 'Increase wait, or handle this error (with onBusy on @Locked).';
}

/** @throws the error of a failed acquisition */
export function leaseOf(result: AcquireResult): HeldLease {
  if (result instanceof HeldLease) return result;
  throw errorOf(result);
}
