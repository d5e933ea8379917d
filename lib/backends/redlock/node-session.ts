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
