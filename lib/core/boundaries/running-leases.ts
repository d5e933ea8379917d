import { enclosingScopes } from '../context/context.js';
import { scopesOfAwaiting } from '../context/emitter.js';
import type { HeldLease } from '../lease/lease.js';

/** The leases of the locked calls that the running code is part of. A leadership term or a tick is not such a call. */
export function runningLeases(scopes = [...enclosingScopes(), ...scopesOfAwaiting()]): HeldLease[] {
  return scopes
    .filter(({ open, lease }) => open && lease.isGuarded && !lease.hasEnded)
    .map(({ lease }) => lease);
}
