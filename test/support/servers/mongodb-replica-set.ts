import { PeerProxy } from '../network/peer-proxy.js';
import { untilReady } from '../until.js';
import { DATABASE, MongodbServer, REPLICA_SET } from './mongodb-server.js';
import { formTopology } from './server-start-error.js';

/** With test commands enabled, a member names its own port in the handshake with a peer. */
const SENDER_PORT = /hostInfo.{5}[\w.-]+:(\d+)/s;

export interface ReplicaSetOptions {
  /** Default: MongoDB's 10 s, so that a busy machine causes no election. */
  readonly electionTimeoutMs?: number;
  /** Routes traffic between members through proxies, for `isolate`. */
  readonly partitionable?: boolean;
}

/** A three-member MongoDB replica set. */
export class MongodbReplicaSet implements AsyncDisposable {
  private constructor(
    readonly servers: readonly MongodbServer[],
    private readonly proxies: readonly PeerProxy[],
    private readonly electionTimeoutMs: number,
  ) {}

  static async start({
    electionTimeoutMs = 10_000,
    partitionable = false,
  }: ReplicaSetOptions = {}): Promise<MongodbReplicaSet> {
    const servers = await Promise.all([0, 1, 2].map(() => MongodbServer.startMember()));
    const proxies = await Promise.all(
      partitionable ? servers.map(({ port }) => PeerProxy.to(port, SENDER_PORT)) : [],
    );
    const set = new MongodbReplicaSet(servers, proxies, electionTimeoutMs);
    return formTopology(set, () => set.initiate());
  }

  /** The ports that the members advertise, in the order of `servers`. */
  get advertisedPorts(): number[] {
    return this.servers.map(({ port }, index) => this.proxies[index]?.port ?? port);
  }

  get url(): string {
    return replicaSetUrl(this.advertisedPorts);
  }

  /** Waits until one of the given members is primary. */
  async primary(among = this.servers): Promise<MongodbServer> {
    let primary: MongodbServer | undefined;
    const isElected = async (): Promise<boolean> => {
      const alive = among.filter((server) => server.alive);
      primary = alive[(await Promise.all(alive.map((server) => server.role()))).indexOf('primary')];
      return primary !== undefined;
    };
    await untilReady(isElected, 'the replica set has a primary', undefined, 100);
    return primary!;
  }

  async secondaries(): Promise<MongodbServer[]> {
    const primary = await this.primary();
    return this.servers.filter((server) => server !== primary);
  }

  /** Makes the primary step down, and returns its successor. */
  async stepDown(): Promise<MongodbServer> {
    const primary = await this.primary();
    await primary.admin({ replSetStepDown: 60, secondaryCatchUpPeriodSecs: 30 });
    const successor = await this.primary(this.servers.filter((server) => server !== primary));
    await primary.admin({ replSetFreeze: 0 });
    return successor;
  }

  /** Makes a member primary without waiting for the election timeout. */
  async elect(server: MongodbServer): Promise<void> {
    const hasWon = (): Promise<boolean> => server.admin({ replSetStepUp: 1 }).then(Boolean, () => false);
    await untilReady(hasWon, 'the member wins an election', undefined, 100);
    await server.untilPrimary();
  }

  /** Partitions a member from its peers. Clients can still reach all members. */
  isolate(server: MongodbServer): void {
    if (this.proxies.length === 0) throw new Error('Start the replica set with `partitionable`.');
    this.proxies.forEach((proxy, index) =>
      proxy.block((from) =>
        this.servers[index] === server ? from !== undefined : from === `${server.port}`,
      ),
    );
  }

  /** Ends `isolate`. */
  heal(): void {
    for (const proxy of this.proxies) proxy.block(() => false);
  }

  /** Restarts all members, and resolves when they accept writes. */
  async restart(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.restart()));
    await this.untilUp();
  }

  /** Replaces the replica set with an empty one at the same addresses. */
  async restartEmpty(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.restartEmpty()));
    await this.initiate();
  }

  /** Copies the data directories. Returns a function that restarts all members from the copies, once. */
  async backUp(): Promise<() => Promise<void>> {
    const restores = await Promise.all(this.servers.map((server) => server.backUp()));
    return async () => {
      await Promise.all(restores.map((restore) => restore()));
      await this.untilUp();
    };
  }

  /** Resolves when there is a primary and all members replicate its writes. */
  async untilUp(): Promise<void> {
    const isReplicating = async (): Promise<boolean> => {
      const probes = (await this.primary()).client.db('probe').collection('probe');
      const writeConcern = { w: this.servers.length, wtimeoutMS: 1_000 };
      if (!(await probes.insertOne({}, { writeConcern }).catch(() => false))) return false;
      return (await Promise.all(this.servers.map((server) => server.role()))).every(Boolean);
    };
    await untilReady(isReplicating, 'all members replicate', undefined, 100);
  }

  async stop(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  private async initiate(): Promise<void> {
    const first = this.servers[0]!;
    const members = this.advertisedPorts.map((port, index) => ({ _id: index, host: `127.0.0.1:${port}` }));
    const settings = { electionTimeoutMillis: this.electionTimeoutMs, heartbeatIntervalMillis: 250 };
    await first.admin({ replSetInitiate: { _id: REPLICA_SET, members, settings } });
    await this.elect(first);
    await this.untilUp();
  }
}

export function replicaSetUrl(ports: readonly number[]): string {
  return `mongodb://${ports.map((port) => `127.0.0.1:${port}`).join(',')}/${DATABASE}?replicaSet=${REPLICA_SET}`;
}
