import { Answer } from '../answer.js';
import { HeldLease } from '../lease/lease.js';
import type { LockEvent } from '../events.js';
import type { Terms } from '../options.js';
import { identityOf } from '../owner.js';
import type { Verdict } from './verdict.js';
import { LockError, LockTimeoutError, LockUnavailableError, quote } from '../../common/errors.js';

/** Why a request for a key was not granted. */
export interface Refusal {
  readonly name: string;
  readonly waitedMs: number;
  readonly verdict: Exclude<Verdict, { kind: 'granted' }>;
  /** Whether a call in this process holds the key. */
  readonly heldLocally?: boolean;
  /** The keys that the caller held while it waited. */
  readonly callerHolds?: readonly string[];
}

/** What comes of a request. */
export type Reply = Answer<HeldLease | Refusal>;

export function replyOf(result: HeldLease | Refusal): Reply {
  return new Answer(result);
}

/** What those who listen hear of it. */
export function eventOf(
  { name: key, waitedMs, verdict }: Refusal,
  { mode, pattern }: Pick<Terms, 'mode' | 'pattern'>,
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

/** What a caller gets to see of it: who is in the way, how long one waited, what to do. */
export function errorOf(refusal: Refusal): unknown {
  const { name, verdict } = refusal;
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
      return timeoutError(refusal, verdict);
  }
}

function remedy(certainty: 'denied' | 'unknown'): string {
  return certainty === 'denied'
    ? 'check that the lock server is up and accepts writes'
    : 'any lock that the request acquired is released in the background';
}

function timeoutError(refusal: Refusal, verdict: Extract<Verdict, { kind: 'busy' }>): LockTimeoutError {
  const { name, waitedMs, heldLocally } = refusal;
  const { unsent } = verdict;
  const { holder, expiresInMs } = verdict.busy;
  const details = { key: name, waitedMs: Math.round(waitedMs), holder, expiresInMs };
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
  const till =
    expiresInMs === undefined ? '' : ` (lease: ${Math.round(expiresInMs)} ms more, unless renewed)`;
  const effort = waitedMs < 1 ? 'on the first attempt' : `within ${details.waitedMs} ms`;
  return new LockTimeoutError(
    `Could not lock ${quote(name)} ${effort}: ${who}${till}. ${timeoutAdvice(refusal)}`,
    details,
  );
}

function timeoutAdvice({ name, heldLocally, callerHolds = [] }: Refusal): string {
  if (callerHolds.includes(name))
    return "The caller already holds this key and is waiting for itself. Set reentrant: 'serial' to share the lease.";
  if (callerHolds.length > 0)
    return `The caller holds ${callerHolds.slice(0, 5).map(quote).join(', ')} while it waits, which can deadlock. Acquire all keys in one call by passing an array.`;
  if (heldLocally)
    return 'The holder is another call in this process. If it awaits this call, nest both in using() or @Locked, because acquire() and detached() do not share a lock; otherwise retry when it has finished.';
  return 'Increase wait, or handle this error (with onBusy on @Locked).';
}

/** What is wrong with a call is told by its Promise. No async function: one that waits would keep all that it knows. */
export function rejecting<T>(call: () => Promise<T>): Promise<T> {
  try {
    return call();
  } catch (error) {
    const wrongCall = error as Error;
    return Promise.reject(wrongCall);
  }
}

/** @throws the error of a refusal */
export function leaseOf(answer: Reply): HeldLease {
  const result = answer.take();
  if (result instanceof HeldLease) return result;
  throw errorOf(result);
}
