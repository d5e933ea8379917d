/**
 * Recognizes callers that wait for a holder which may itself be waiting for them. A "boundary" is a request or
 * transaction that keeps locks until it ends.
 */
import type { AcquireFailure } from '../acquire/acquire-failure.js';
import { keysHeldByCaller } from '../context/context.js';
import type { Caller } from './caller.js';
import { TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

/**
 * Adds a likely cause to a failure, for its error message: a holder that may itself be waiting for the caller, or else
 * the keys that the caller held while it waited. Call in the caller's async context.
 */
export function explainFailure(service: object, failure: AcquireFailure, caller: Caller): AcquireFailure {
  // Such a call gets no error, and the search takes longer with each key that its caller holds.
  if (caller.call.expectsBusy && caller.options.waitMs === 0) return failure;
  const { name, verdict } = failure;
  const { transactions = [], suspended = [], inherited = [] } = caller.context ?? {};
  const haveKey = (holders: readonly Transaction[]): boolean =>
    keysOf(service, boundariesOf(holders)).includes(name);
  // A suspended transaction, such as the one around a `REQUIRES_NEW`, keeps its locks while it awaits the caller.
  if (haveKey([...suspended, ...transactions.filter(({ isActive }) => !isActive)]))
    return { ...failure, blockedBy: 'suspended-transaction' };
  const retained = keysOf(service, caller.boundaries);
  const ofOrigin = [...inherited, ...caller.inferred.inherited.map(({ transaction }) => transaction)];
  if (!retained.includes(name) && haveKey(ofOrigin))
    return { ...failure, blockedBy: 'inherited-transaction' };
  // If the application's functions have begun and returned several transactions, the caller could be in any of them, so
  // the caller could not share their locks.
  if (!retained.includes(name) && haveKey(caller.inferred.candidates.map(({ transaction }) => transaction)))
    return { ...failure, blockedBy: 'manual-transaction' };
  const others = retained.filter((key) => key !== name);
  // A caller that only waited for its turn at a shared lock was not blocked by the calls around it.
  const isLocalWait = failure.heldLocally && verdict.kind === 'busy' && verdict.busy.holder === undefined;
  const enclosing = isLocalWait ? [] : keysHeldByCaller(service);
  return { ...failure, callerHolds: [...new Set([...enclosing, ...others])] };
}

/** All boundaries of those transactions that are still open. */
function boundariesOf(transactions: readonly Transaction[]): AnyBoundary[] {
  return transactions.flatMap((one) => (one.isOpen ? TransactionBoundaries.of(one).all : []));
}

/** The keys that the boundaries retain, as their callers wrote them. */
function keysOf(service: object, boundaries: readonly AnyBoundary[]): string[] {
  return boundaries.flatMap((one) => [...(one.holdsOf(service)?.values() ?? [])].map(({ name }) => name));
}
