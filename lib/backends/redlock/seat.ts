import type { RedisConnection } from '../redis/client/redis-connection.js';
import type { Tenure } from './tenure.js';
import type { VoteAcks } from './vote-acks.js';

/** What there is while a node can be asked. */
export interface Seat {
  readonly connection: RedisConnection;
  readonly tenure: Tenure;
  /** Whether a vote may be passed on with a message. */
  readonly handsOver: boolean;
  /** Where replicas have to have a vote before it counts. */
  readonly acks: VoteAcks | undefined;
}
