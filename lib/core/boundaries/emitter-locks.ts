/** Finds the locks that the emitter of an event holds. */
import type { Emitter } from '../context/emitter.js';
import type { HeldLease } from '../lease/lease.js';
import type { Boundary } from './boundary.js';
import { contextOf, stillOpen } from './caller-context.js';
import { manualTransactionsIn } from './manual-transaction.js';
import { enclosingRequestScopes } from './request-scope.js';
import { TransactionBoundaries } from './transaction-boundaries.js';

/** A quick test that spares the listeners of most events any search. */
export function mayHoldLocks({ scopes, requests, context }: Emitter): boolean {
  return scopes.length > 0 || context !== undefined || requests.some(({ isLatent }) => !isLatent);
}

/** The emitter's requests and transactions, without the part of each transaction that its listeners share. */
export function boundariesOf(emitter: Emitter): Boundary[] {
  const { requests } = emitter;
  const context = contextOf(emitter);
  const ofHelpers = manualTransactionsIn(requests).map(({ transaction }) => transaction);
  const transactions = stillOpen([
    ...(context?.transactions ?? []),
    ...(context?.suspended ?? []),
    ...ofHelpers,
  ]);
  return [
    ...requests,
    ...transactions.flatMap((one) => {
      const { direct, confirmed, assumed } = TransactionBoundaries.of(one);
      return [direct, confirmed, assumed];
    }),
  ];
}

/**
 * The leases through which the emitter's running calls and its boundaries hold the key, except for a request that the
 * caller has joined.
 */
export function leasesOf(emitter: Emitter, service: object, key: string): HeldLease[] {
  const own: readonly Boundary[] = enclosingRequestScopes();
  const retaining = boundariesOf(emitter).filter(
    (one) => one.holdsOf(service)?.has(key) && !own.includes(one),
  );
  return [...emitter.scopes.filter(({ open }) => open), ...retaining.flatMap((one) => one.retainedLeases)]
    .filter((one) => one.service === service && one.lease.holdsByKey.has(key))
    .map(({ lease }) => lease);
}
