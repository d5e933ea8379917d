import { NO_NETWORK, type Network } from '../network.js';
import type { Servers, Topology } from '../topology.js';

/** All locks are in the process of the only actor, and end with it. */
export class MemoryTopology implements Topology {
  readonly letter = 'M';
  readonly kind = 'memory';
  readonly isOneProcess = true;
  readonly connections = 0;
  readonly idleTimers = 0;
  readonly isPolled = false;

  get servers(): Servers {
    throw new Error('Locks in memory have no server.');
  }

  async network(): Promise<Network> {
    return NO_NETWORK;
  }

  pids(): readonly number[] {
    return [];
  }

  async leftovers(): Promise<string[]> {
    return [];
  }

  async heal(): Promise<void> {}

  async stop(): Promise<void> {}
}
