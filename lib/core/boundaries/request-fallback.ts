/** Finds a scope for `holdUntil: 'request'` in work that is no longer, or never was, inside a running one. */
import { enclosingScopes } from '../context/context.js';
import { currentEmitters } from '../context/emitter.js';
import type { HeldLease } from '../lease/lease.js';
import { findRunningScope, RequestScope } from './request-scope.js';

/** By the lease of a postponed call; undefined until a call asks for it. */
const ownScopes = new WeakMap<HeldLease, RequestScope | undefined>();

/** Lets a postponed call stand in for its request, which the delay may have made it outlast. */
export function offerScope(lease: HeldLease): void {
  ownScopes.set(lease, undefined);
}

/**
 * The scope of the postponed call around the caller. Otherwise the emitter's request, for a listener that has returned
 * or was added with `on()`. Later calls share the former, but not the latter, which holds the emitter's own locks too.
 */
export function fallbackScope(holdsUntilRequest: boolean): RequestScope | undefined {
  if (findRunningScope()) return undefined;
  const postponed = enclosingScopes().findLast(({ open, lease }) => open && ownScopes.has(lease))?.lease;
  const own = postponed && ownScopes.get(postponed);
  if (own || !holdsUntilRequest) return own;
  if (!postponed)
    return currentEmitters()
      .flatMap(({ requests }) => requests)
      .find(({ pending }) => pending > 0);
  const scope = new RequestScope();
  ownScopes.set(postponed, scope);
  postponed.onEnd(() => void scope.end());
  return scope;
}
