import { BackendError } from '../../spi/backend-error.js';
import type { RedisNode } from '../redis/client/redis-client.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';

let arrivals = 0;

/**
 * Tracks which servers one Redlock node leads to, by run ID. After a DNS change or the reuse of an IP address,
 * two nodes can lead to the same server; only the one that reached it first counts.
 */
export class ServerIdentity {
  private readonly runIdBySocket = new WeakMap<object, string>();
  /** Outlasts a disconnection, so that a server cannot respond to one request through two nodes in turn. */
  private readonly arrivalByRunId = new Map<string, number>();

  /** @param peers returns the identities of all connected nodes */
  constructor(
    private readonly connection: RedisConnection,
    private readonly peers: () => Iterable<ServerIdentity>,
  ) {}

  record(socket: object, runId: string): void {
    this.runIdBySocket.set(socket, runId);
    const current = new Set([
      runId,
      ...this.connection.servers.primaries().map((node) => this.runIdOf(node)),
    ]);
    for (const known of this.arrivalByRunId.keys())
      if (!current.has(known)) this.arrivalByRunId.delete(known);
    if (!this.arrivalByRunId.has(runId)) this.arrivalByRunId.set(runId, ++arrivals);
  }

  /** Returns an error if the server is known to count for another node. */
  conflict(node: RedisNode | undefined): BackendError | undefined {
    const runId = this.runIdOf(node);
    // some proxies report no run ID
    if (!runId) return undefined;
    const own = this.arrivalByRunId.get(runId) ?? Infinity;
    for (const { arrivalByRunId, connection } of this.peers()) {
      if ((arrivalByRunId.get(runId) ?? Infinity) >= own) continue;
      return new BackendError(
        `it leads to the same server as ${connection.servers.address}, which must not vote twice; point each address to its own server`,
        'denied',
      );
    }
    return undefined;
  }

  private runIdOf(node: RedisNode | undefined): string | undefined {
    return node?.stream && this.runIdBySocket.get(node.stream);
  }
}
