import type { NodeHealth } from '../../spi/lock-backend.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import type { RestartQuarantine } from './restart-quarantine.js';
import type { VoteAcks } from './vote-acks.js';

/** The state of a connected Redlock node. */
export interface NodeSession {
  readonly connection: RedisConnection;
  readonly quarantine: RestartQuarantine;
  /** True if a notification may carry the vote. */
  readonly directHandoff: boolean;
  /** Set if replicas must acknowledge votes. */
  readonly acks: VoteAcks | undefined;
}

/** Reports a Redlock node of any topology as one entry, which is up only if it can vote. Never rejects. */
export async function voterHealth(
  node: string,
  session: NodeSession | undefined,
  connectError: Error | undefined,
  limitMs?: number,
): Promise<NodeHealth> {
  const down = { node, role: 'unknown', state: 'down' } as const;
  if (!session) return { ...down, error: connectError?.message ?? 'it has not been reached yet' };
  const servers = (await session.connection.health(limitMs)).filter(({ spare }) => spare !== true);
  const [first = down] = servers;
  const missing = servers.find(({ state }) => state === 'down');
  if (missing) return { ...missing, node };
  for (const primary of session.connection.servers.primaries()) {
    const conflict = session.quarantine.identity.conflict(primary);
    if (conflict) return { ...first, node, state: 'down', error: conflict.message };
  }
  const waitS = Math.ceil(session.quarantine.waitMs / 1000);
  if (waitS === 0) return { ...first, node };
  const error = `it may have lost votes in a restart, so it does not vote for another ${waitS} s`;
  return { ...first, node, state: 'down', error };
}
