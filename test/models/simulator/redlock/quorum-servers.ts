import type { Claim } from '../../../../lib/spi/lock-backend.js';
import { Host } from '../host.js';
import { unprefixed } from '../network-link.js';
import type { Servers, StoredLock, World } from '../servers.js';
import { NodeConnection } from './node-connection.js';
import { NodeServer } from './node-server.js';
import { QuorumLink } from './quorum-link.js';
import type { NodeFault, QuorumPlan } from './quorum-plan.js';
import { ReleaseOracle } from './release-oracle.js';

/** As NTP keeps it. */
const MAX_SKEW_MS = 20;

/** The nodes of Redlock, with the connections of every process. */
export class QuorumServers implements Servers {
  wasWiped = false;
  private readonly servers: readonly NodeServer[];
  private readonly links: QuorumLink[] = [];
  private readonly claims = new Map<string, Claim>();
  private readonly oracle: ReleaseOracle;
  /** When each key was last seen to be busy on too many nodes for a majority. */
  private readonly busyAtMs = new Map<string, number>();

  constructor(
    private readonly world: World,
    private readonly plan: QuorumPlan,
  ) {
    const { time, random } = world;
    this.servers = plan.nodes.map((_, index) => {
      const { name, rate } = world.host(`n${index + 1}`);
      const host = new Host(name, time, random, rate, random.between(0, MAX_SKEW_MS));
      return new NodeServer(host, this.claims, (change) => {
        this.oracle.onChange(change, index);
        this.observe(change.key);
      });
    });
    this.oracle = new ReleaseOracle(world, this.servers);
  }

  get clockRate(): number {
    return Math.max(...this.servers.map(({ host }) => host.rate));
  }

  connect(host: Host): QuorumLink {
    const { world, oracle } = this;
    const connections = this.servers.map((server) => new NodeConnection(world, host, server));
    const link = new QuorumLink(world, host, connections, this.plan.isDurable, {
      onClaim: (claim) => this.claims.set(claim.owner, claim),
      onGrant: oracle.onGrant.bind(oracle),
      onRelease: oracle.onRelease.bind(oracle),
    });
    this.links.push(link);
    return link;
  }

  scheduleFaults(): void {
    this.plan.nodes.forEach((faults, index) => {
      for (const fault of faults) this.world.time.at(fault.atMs, () => this.inject(fault, index));
    });
  }

  async holders(): Promise<StoredLock[]> {
    const held = [...this.claims.values()].filter(({ key, owner }) =>
      this.isMajority(({ node }) => node.holderOf(key) === owner),
    );
    return held.map(({ key, owner }) => {
      const fence = BigInt(Math.max(...this.servers.map(({ node }) => node.inspect(key).fence)));
      return { key: unprefixed(key), owner, fence };
    });
  }

  freeForMs(key: string): number {
    if (this.oracle.hasEvictedWaiter(key)) return 0;
    this.observe(key);
    return this.world.time.nowMs - (this.busyAtMs.get(key) ?? 0);
  }

  evictedAtMs(key: string, fence: bigint): number {
    return this.oracle.evictedAtMs(this.world.ledger.ownerOf(key, fence));
  }

  wasEvicted(owner: string | undefined): boolean {
    return this.oracle.evictedAtMs(owner) < Infinity;
  }

  sample(): void {
    for (const key of this.world.plan.keys)
      this.world.checkLiveness(`sim:${key}`, this.freeForMs(`sim:${key}`));
    this.oracle.sample();
  }

  check(): void {
    this.oracle.checkReleased(this.wasWiped);
  }

  private observe(key: string): void {
    const isFree = this.isMajority(({ node }) => node.holderOf(key) === undefined);
    if (!isFree) this.busyAtMs.set(key, this.world.time.nowMs);
  }

  private isMajority(predicate: (server: NodeServer) => boolean): boolean {
    return this.servers.filter(predicate).length > this.servers.length / 2;
  }

  private inject({ kind, forMs, process }: NodeFault, index: number): void {
    const server = this.servers[index] as NodeServer;
    const isRestart = kind.startsWith('restart');
    const links = this.links.filter((_, nth) => isRestart || process === undefined || nth === process);
    const names = links.map(({ host }) => host.name).join(', ');
    this.world.trace?.(`fault: ${kind} on ${server.host.name} (${names}, ${forMs.toFixed(1)} ms)`);
    if (isRestart) server.restart(kind === 'restart without data');
    this.wasWiped ||= kind === 'restart without data';
    for (const { connections } of links) {
      const connection = connections[index] as NodeConnection;
      if (kind === 'stall requests') connection.stall('arrivalMs', forMs);
      else if (kind === 'stall responses') connection.stall('responseMs', forMs);
      else connection.disconnect(forMs, isRestart);
    }
  }
}
