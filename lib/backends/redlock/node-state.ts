import type { NodeHealth } from '../../spi/lock-backend.js';
import type { Seat } from './seat.js';

/** A node of a quorum as one, whatever is behind it: up when it takes part in everything. Never rejects. */
export async function stateOf(
  node: string,
  seat: Seat | undefined,
  trouble: Error | undefined,
  limitMs?: number,
): Promise<NodeHealth> {
  const isDown = { node, role: 'unknown', state: 'down' } as const;
  if (!seat) return { ...isDown, error: trouble?.message ?? 'it has not been reached yet' };
  const servers = (await seat.connection.health(limitMs)).filter(({ spare }) => spare !== true);
  const [first = isDown] = servers;
  const missing = servers.find(({ state }) => state === 'down');
  if (missing) return { ...missing, node };
  for (const primary of seat.connection.servers.primaries()) {
    const conflict = seat.tenure.identity.conflict(primary);
    if (conflict) return { ...first, node, state: 'down', error: conflict.message };
  }
  const waitS = Math.ceil(seat.tenure.waitMs / 1000);
  if (waitS === 0) return { ...first, node };
  const error = `it may have lost votes in a restart, so it does not vote for another ${waitS} s`;
  return { ...first, node, state: 'down', error };
}
