/** The undocumented members of `MongoClient` that the backend uses. Each has a canary test. */
import type { DriverClient, ServerDescription, TopologyDescription } from './driver.js';

interface Internals {
  readonly topology?: { readonly description: TopologyDescription };
  readonly s?: { readonly hasBeenClosed?: boolean };
}

/** Undefined before `connect()` and after `close()`. */
export function topologyOf(client: DriverClient): TopologyDescription | undefined {
  return (client as Internals).topology?.description;
}

/** The servers as the driver's monitors last saw them. */
export function serversOf(client: DriverClient): ServerDescription[] {
  return [...(topologyOf(client)?.servers.values() ?? [])];
}

export function lacksPrimary(client: DriverClient): boolean {
  return topologyOf(client) !== undefined && !serversOf(client).some(({ isWritable }) => isWritable);
}

export function isClosed(client: DriverClient): boolean {
  return !topologyOf(client) && (client as Internals).s?.hasBeenClosed === true;
}

/**
 * The driver ignores a primary whose election term is below the highest that it has seen. A restored or recreated
 * replica set starts from a lower term, and would be ignored until the process restarts. This clears the remembered
 * term once all other members follow such a primary. A majority is not enough: a member's last response can predate an
 * election whose winner is unreachable, and the application would then write to the deposed primary.
 */
export function acceptRestoredPrimary(client: DriverClient): void {
  const servers = serversOf(client);
  const isRestored = servers.some(({ address, error }) => {
    const followers = servers.filter(({ primary }) => primary === address).length;
    return error?.message.includes('electionId/setVersion mismatch') && followers === servers.length - 1;
  });
  if (isRestored) Object.assign(topologyOf(client)!, { maxElectionId: null, maxSetVersion: null });
}
