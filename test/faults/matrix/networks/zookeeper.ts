import { endSession } from '../../../support/backends/zookeeper-admin.js';
import { FaultProxy, type CommandFilter } from '../../../support/network/fault-proxy.js';
import {
  isClaim,
  isRelease,
  isRenewal,
  ticketsOn,
  ZookeeperProxyConnection,
} from '../../../support/network/zookeeper-protocol.js';
import type { Verb } from '../network.js';
import { ProxiedNetwork } from './proxied-network.js';

const OPERATIONS = { claim: isClaim, renew: isRenewal, release: isRelease } as const;

/** A fault proxy for each ZooKeeper server. */
export class ZookeeperNetwork extends ProxiedNetwork {
  private constructor(
    proxies: readonly FaultProxy[],
    private readonly ports: readonly number[],
  ) {
    super(proxies);
  }

  static async to(ports: readonly number[]): Promise<ZookeeperNetwork> {
    const proxies = await Promise.all(
      ports.map((port) => FaultProxy.to(port, Math.random, ZookeeperProxyConnection)),
    );
    return new ZookeeperNetwork(proxies, ports);
  }

  get target(): string {
    return this.proxies.map(({ port }) => `127.0.0.1:${port}`).join(',');
  }

  /** Ends all sessions opened through these proxies, by resuming and closing each. */
  async endSessions(): Promise<void> {
    const [port = 0] = this.ports;
    const tickets = this.proxies.flatMap((proxy) => ticketsOn(proxy));
    await Promise.all(tickets.map((ticket) => endSession(port, ticket)));
  }

  protected filterOf(verb: Verb): CommandFilter {
    return OPERATIONS[verb];
  }
}
