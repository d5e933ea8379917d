import { serversOf, type DriverClient } from './driver.js';

/**
 * The driver ignores a primary whose election term is below the highest that it has seen. A restored or recreated
 * replica set starts from a lower term, and would be ignored until the process restarts. This clears the remembered
 * term once a majority follows such a primary, which is never true of one that was merely deposed.
 */
export function acceptRestoredPrimary(client: DriverClient): void {
  const servers = serversOf(client);
  const isRestored = servers.some(({ address, error }) => {
    const followers = servers.filter(({ primary }) => primary === address).length;
    return error?.message.includes('electionId/setVersion mismatch') && followers + 1 > servers.length / 2;
  });
  if (isRestored && client.topology)
    Object.assign(client.topology.description, { maxElectionId: null, maxSetVersion: null });
}
