import { mkdir } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { remove, type Request } from '../../../../lib/backends/zookeeper/client/requests.js';
import { zookeeperLeftovers } from '../../../support/backends/zookeeper-leftovers.js';
import { ZookeeperEnsemble, ZookeeperServer } from '../../../support/servers/zookeeper-server.js';
import { ZookeeperAdmin } from '../../../support/backends/zookeeper-admin.js';
import { PREFIX } from '../actor-pool.js';
import type { Network } from '../network.js';
import type { Denial, Servers, Topology } from '../topology.js';
import { ZookeeperNetwork } from '../networks/zookeeper.js';

const FOLDER = '/interlock';
const ALL = 31;
// READ, plus ADMIN to restore the ACL.
const READ = 1 | 16;

/** One ZooKeeper server, and a three-member ensemble for quorum faults. */
export class ZookeeperTopology implements Topology, Servers {
  readonly letter = 'Z';
  readonly kind = 'zookeeper';
  readonly isOneProcess = false;
  readonly isPolled = false;
  /**
   * A lease counts from its last renewal, a session from its last ping, up to a third of the ttl later. It is also a tick
   * longer, and ends at one.
   */
  readonly lateMs = 650;
  readonly countsFences = true;
  readonly sessionlessTtlMs = 61_000;
  readonly servers = this;
  /** One session for each TTL used by the scenarios. */
  readonly connections = 10;
  /** Each session has keep-alive timers. */
  readonly idleTimers = 20;
  private readonly networks: ZookeeperNetwork[] = [];
  private cluster: ZookeeperEnsemble | undefined;

  private constructor(private readonly server: ZookeeperServer) {}

  static async start(): Promise<ZookeeperTopology> {
    return new ZookeeperTopology(await ZookeeperServer.start());
  }

  async network(): Promise<Network> {
    return this.networkTo([this.server.port]);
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

  /** Deletes the znodes of one key or of all keys. */
  async wipe(key: string, nth: number): Promise<void> {
    await using admin = await ZookeeperAdmin.connect(this.server.port);
    const paths = await admin.paths(nth % 2 === 0 ? FOLDER : `${FOLDER}/${PREFIX}:${key}`);
    // children first
    for (const path of paths.reverse()) await admin.call(remove(path)).catch(() => undefined);
  }

  erase(): Promise<void> {
    return this.server.replaceData(mkdir);
  }

  backUp(): Promise<() => Promise<void>> {
    return this.server.backUp();
  }

  /** ZooKeeper has no command for this, so drop the connections at the proxies. */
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
        name: 'no permission',
        error: /permission denied/,
        releases: true,
        begin: () => this.allow(READ),
        end: () => this.allow(ALL),
      },
    ];
  }

  async ensembleNetwork(): Promise<Network> {
    return this.networkTo((await this.ensemble()).servers.map(({ port }) => port));
  }

  async ensemble(): Promise<ZookeeperEnsemble> {
    this.cluster ??= await ZookeeperEnsemble.start();
    return this.cluster;
  }

  async requests(): Promise<number> {
    return this.networks.reduce((sum, { requests }) => sum + requests, 0);
  }

  async leftovers(stem: string): Promise<string[]> {
    return (await zookeeperLeftovers(this.server)).filter((path) => path.includes(stem));
  }

  async heal(): Promise<void> {
    if (!this.server.alive) await this.server.restart();
    await this.server.thaw();
  }

  async stop(): Promise<void> {
    await Promise.all([this.server.stop(), this.cluster?.stop()]);
  }

  private async networkTo(ports: readonly number[]): Promise<ZookeeperNetwork> {
    const network = await ZookeeperNetwork.to(ports);
    this.networks.push(network);
    return network;
  }

  /** Sets the permissions of all clients on the root znode of the locks. */
  private async allow(rights: number): Promise<void> {
    await using admin = await ZookeeperAdmin.connect(this.server.port);
    const setAcl: Request<void> = {
      type: 7,
      write: (to) => void to.text(FOLDER).int(1).int(rights).text('world').text('anyone').int(-1),
      read: () => undefined,
    };
    await admin.call(setAcl);
  }
}
