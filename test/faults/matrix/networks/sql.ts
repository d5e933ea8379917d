import { FaultProxy, type CommandFilter, type ProxyProtocol } from '../../../support/network/fault-proxy.js';
import type { BatchFaults, Verb } from '../network.js';
import { ProxiedNetwork } from './proxied-network.js';

/** The routines of each operation. `pass` combines a release with the next claim. */
const OPERATIONS: Readonly<Record<Verb, RegExp>> = {
  claim: /^interlock_claim_/,
  renew: /^interlock_renew_/,
  release: /^interlock_(release|pass)_/,
};

const isBatch: CommandFilter = (names) => names.includes('interlock_batch_');

/** A fault proxy for a database. */
export class SqlNetwork extends ProxiedNetwork {
  readonly batches: BatchFaults;

  private constructor(
    proxy: FaultProxy,
    readonly target: unknown,
  ) {
    super([proxy]);
    this.batches = { loseReply: () => proxy.loseReply(isBatch), delay: () => proxy.delayRequest(isBatch) };
  }

  /** @param targetOf builds the backend options from the proxy's port */
  static async to(
    port: number,
    kind: ProxyProtocol,
    targetOf: (port: number) => unknown,
  ): Promise<SqlNetwork> {
    const proxy = await FaultProxy.to(port, Math.random, kind);
    return new SqlNetwork(proxy, targetOf(proxy.port));
  }

  protected filterOf(verb: Verb): CommandFilter {
    return (names) => names.some((name) => OPERATIONS[verb].test(name));
  }
}
