import { keyPrefixOf, type RedisNode } from '../redis/client/redis-client.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import type { ResolvedLockSettings } from '../redis/redis-settings.js';
import { ReplicaAcks } from '../redis/servers/replica-acks.js';
import { carrierOf } from '../redis/servers/replication.js';
import { voteName } from './vote-names.js';

/** Confirms that a vote has reached enough of its node's replicas to survive a failover. */
export class VoteAcks {
  private readonly acks: ReplicaAcks;

  constructor(
    private readonly connection: RedisConnection,
    private readonly settings: ResolvedLockSettings,
  ) {
    this.acks = new ReplicaAcks(settings.replicas);
  }

  /** Call immediately before requesting the vote. The result rejects with `unknown` if the vote is unconfirmed. */
  prepare(what: string, key: string, owner: string): () => Promise<void> {
    const { servers, client } = this.connection;
    const carrier = carrierOf(this.connection, key);
    const limitMs = this.settings.replicaTimeoutMs;
    return async () => {
      const { node, stream } = carrier;
      if (!node) return;
      const name = (keyPrefixOf(node) ? '' : keyPrefixOf(client)) + voteName(key);
      const isOnNode = (): Promise<boolean> => isHolder(node, name, owner);
      await this.acks.confirm({ what, node, stream, limitMs, ...(servers.redirects && { isOnNode }) });
    };
  }
}

async function isHolder(node: RedisNode, name: string, owner: string): Promise<boolean> {
  return String(await node.call('GET', name)).startsWith(`${owner}|`);
}
