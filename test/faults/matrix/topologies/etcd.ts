import { setTimeout as sleep } from 'node:timers/promises';
import { etcdLeftovers } from '../../../support/backends/etcd-leftovers.js';
import { EtcdCluster, EtcdServer } from '../../../support/servers/etcd-server.js';
import { PREFIX } from '../actor-pool.js';
import { EtcdNetwork } from '../networks/etcd.js';
import type { Network } from '../network.js';
import type { Denial, Servers, Topology } from '../topology.js';

const FOLDER = 'interlock/';
const QUOTA_BYTES = 16_000_000;
const FILLER_BYTES = 1_000_000;

/** One etcd server, and a three-member cluster for quorum faults. */
export class EtcdTopology implements Topology, Servers {
  readonly letter = 'E';
  readonly kind = 'etcd';
  readonly isOneProcess = false;
  readonly isPolled = false;
  /** etcd leases last whole seconds, exceed the lock's TTL by an election timeout and are checked every 500 ms. */
  readonly lateMs = 2_000;
  readonly countsFences = true;
  readonly servers = this;
  readonly connections = 4;
  /** One for each TTL used by the scenarios, plus the client's own. */
  readonly idleTimers = 20;
  private readonly networks: EtcdNetwork[] = [];
  private cluster: EtcdCluster | undefined;

  private constructor(private readonly server: EtcdServer) {}

  static async start(): Promise<EtcdTopology> {
    return new EtcdTopology(await EtcdServer.start(`--quota-backend-bytes=${QUOTA_BYTES}`));
  }

  async network(): Promise<Network> {
    return this.networkTo([this.server]);
  }

  pids(): readonly number[] {
    return this.server.processIds;
  }

  freeze(): Promise<void> {
    return this.server.freeze();
  }

  thaw(): Promise<void> {
    return this.server.thaw();
  }

  async crash(_key: string, downMs: number): Promise<void> {
    await this.server.kill();
    await sleep(downMs);
    await this.server.restart();
  }

  /** Deletes the entries of one key or of all keys. */
  async wipe(key: string, nth: number): Promise<void> {
    await this.server.ctl('del', '--prefix', nth % 2 === 0 ? FOLDER : `${FOLDER}${PREFIX}:${key}/`);
  }

  erase(): Promise<void> {
    return this.server.restartEmpty();
  }

  async backUp(): Promise<() => Promise<void>> {
    await this.server.saveSnapshot();
    return () => this.server.restoreSnapshot();
  }

  /** etcd has no command for this, so drop the connections at the proxies. */
  async disconnectAll(): Promise<void> {
    for (const network of this.networks) network.cut();
  }

  async keepBusy(_key: string, ms: number): Promise<void> {
    await this.server.freeze();
    await sleep(ms);
    await this.server.thaw();
  }

  get denials(): readonly Denial[] {
    return [
      {
        name: 'no space',
        error: /no new locks are granted/,
        releases: true,
        begin: () => this.fill(),
        end: () => this.empty(),
      },
    ];
  }

  async ensembleNetwork(): Promise<Network> {
    return this.networkTo((await this.ensemble()).servers);
  }

  async ensemble(): Promise<EtcdCluster> {
    this.cluster ??= await EtcdCluster.start();
    return this.cluster;
  }

  async moveLeader(): Promise<void> {
    const cluster = await this.ensemble();
    const [next] = await cluster.followers();
    await (await cluster.leader()).ctl('move-leader', await next!.id());
  }

  async compact(): Promise<void> {
    await this.server.compact();
  }

  async requests(): Promise<number> {
    return this.networks.reduce((sum, { requests }) => sum + requests, 0);
  }

  async leftovers(stem: string): Promise<string[]> {
    return (await etcdLeftovers(this.server)).filter((name) => name.includes(stem));
  }

  async heal(): Promise<void> {
    if (!this.server.alive) await this.server.restart();
    await this.server.thaw();
  }

  async stop(): Promise<void> {
    await Promise.all([this.server.stop(), this.cluster?.stop()]);
  }

  private async networkTo(servers: readonly EtcdServer[]): Promise<EtcdNetwork> {
    const network = await EtcdNetwork.to(servers);
    this.networks.push(network);
    return network;
  }

  /** Writes until the quota is exhausted. */
  private async fill(): Promise<void> {
    const text = 'x'.repeat(FILLER_BYTES);
    try {
      for (let nth = 0; ; nth++) await this.server.put(`filler/${nth}`, text);
    } catch {
      // now it is full
    }
  }

  private async empty(): Promise<void> {
    await this.server.ctl('del', '--prefix', 'filler/');
    await this.server.compact();
    await this.server.ctl('defrag');
    await this.server.ctl('alarm', 'disarm');
  }
}
