/** Lets the core tell a backend that a renewal is an adoption. Not part of the public SPI. */
import type { Grant } from './lock-backend.js';

const grants = new WeakSet<Grant>();

/** Marks a grant from a handle. A copy is unmarked, so the renewals of the adopted lease are ordinary ones. */
export function markAdoption(grant: Grant): Grant {
  grants.add(grant);
  return grant;
}

export function isAdoption(grant: Grant): boolean {
  return grants.has(grant);
}
