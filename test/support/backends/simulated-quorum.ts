import type { Clock } from '../../../lib/common/clock.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { QuorumBackend } from '../../../lib/backends/redlock/quorum-backend.js';
import { Quorum } from '../../../lib/backends/redlock/voter.js';
import { SimulatedNode, SimulatedVoter } from './simulated-node.js';

export const NODE_TIMEOUT_MS = 250;

/** One client of simulated nodes: the backend as it is, and the roads from it to each of them. */
export interface SimulatedClient {
  readonly backend: LockBackend;
  readonly roads: readonly SimulatedVoter[];
}

/** Nodes that a test can bring to anything. */
export class SimulatedQuorum {
  readonly nodes: readonly SimulatedNode[];

  constructor(
    private readonly clock: Clock,
    size = 5,
  ) {
    this.nodes = Array.from({ length: size }, () => new SimulatedNode(clock));
  }

  async connect(isFenced = true): Promise<SimulatedClient> {
    const roads = this.nodes.map((node, nth) => new SimulatedVoter(node, `node-${nth + 1}`));
    const backend = new QuorumBackend({
      isFenced,
      nodeTimeoutMs: NODE_TIMEOUT_MS,
      maxTtlMs: () => 30_000,
      open: async () => ({ quorum: new Quorum(roads), close: async () => undefined }),
    });
    await backend.start({
      clock: this.clock,
      identity: 'simulated',
      doubt: () => undefined,
      report: () => undefined,
    });
    return { backend, roads };
  }
}
