import {
  EtcdProxyConnection,
  isClaim,
  isRelease,
  isRenewal,
  leasesOn,
} from '../../../support/network/etcd-protocol.js';
import type { EtcdServer } from '../../../support/servers/etcd-server.js';
import { FaultProxy, type CommandFilter } from '../../../support/network/fault-proxy.js';
import type { Verb } from '../network.js';
import { ProxiedNetwork } from './proxied-network.js';

const OPERATIONS = { claim: isClaim, renew: isRenewal, release: isRelease } as const;

/** A fault proxy for each etcd member. */
export class EtcdNetwork extends ProxiedNetwork {
  private readonly revoked = new Set<string>();

  private constructor(
    proxies: readonly FaultProxy[],
    private readonly servers: readonly EtcdServer[],
  ) {
    super(proxies);
  }

  static async to(servers: readonly EtcdServer[]): Promise<EtcdNetwork> {
    const proxies = await Promise.all(
      servers.map(({ port }) => FaultProxy.to(port, Math.random, EtcdProxyConnection)),
    );
    return new EtcdNetwork(proxies, servers);
  }

  get target(): string {
    return this.proxies.map(({ port }) => `http://127.0.0.1:${port}`).join(',');
  }

  /** Revokes all leases used through these proxies, as an administrator would. */
  async endSessions(): Promise<void> {
    const seen = new Set(this.proxies.flatMap((proxy) => [...leasesOn(proxy)]));
    // Each revocation spawns a process, which would inflate the measured recovery time.
    const leases = [...seen].filter((id) => !this.revoked.has(id));
    for (const id of leases) this.revoked.add(id);
    // Some have already expired.
    const revoke = async (id: string): Promise<unknown> =>
      this.servers[0]?.ctl('lease', 'revoke', id).catch(() => undefined);
    await Promise.all(leases.map(revoke));
  }

  protected filterOf(verb: Verb): CommandFilter {
    return OPERATIONS[verb];
  }
}
