import type { CommandRunner } from './command-runner.js';
import { serversOf } from './driver-internals.js';
import type { ServerDescription } from './driver.js';

/** The TTL index deletes this document between checks. */
const CLOCK_DOCUMENT = { _id: '#clock/probe' };

export interface RouterTime {
  readonly timeMs: number;
  /** Undefined before MongoDB 4.4 and behind a load balancer, where a response does not identify its router. */
  readonly address: string | undefined;
}

/** Reads the clocks and the layout of a sharded cluster, with no privileges beyond those for locks. */
export class ClusterProbe {
  constructor(private readonly runner: CommandRunner) {}

  get database(): string {
    return this.runner.database;
  }

  /** The number of routers among which the driver chooses. */
  get routerCount(): number {
    return serversOf(this.runner.client()).filter(({ isWritable }) => isWritable).length;
  }

  /** Asks one router, which the driver picks at random. */
  async routerTime(): Promise<RouterTime> {
    const { localTime, topologyVersion } = await this.runner.read<
      { localTime: Date } & Pick<ServerDescription, 'topologyVersion'>
    >('report its time', { hello: 1 });
    const processId = topologyVersion?.processId.toString();
    const router = serversOf(this.runner.client()).find(
      (server) => processId !== undefined && server.topologyVersion?.processId.toString() === processId,
    );
    return { timeMs: localTime.getTime(), address: router?.address };
  }

  /** Reads the primary of the lock collection's shard, which evaluates `$currentDate` itself, unlike `$$NOW`. */
  async shardTimeMs(): Promise<number> {
    const { value } = await this.runner.write<{ value: { deleteAt: Date } }>("report its shard's time", {
      findAndModify: this.runner.collection,
      query: CLOCK_DOCUMENT,
      update: { $currentDate: { deleteAt: true } },
      upsert: true,
      new: true,
    });
    return value.deleteAt.getTime();
  }

  /** Only the scan of a sharded collection has a stage that filters out the documents of other shards. */
  async isSharded(collection: string): Promise<boolean> {
    const { queryPlanner } = await this.runner.read<{ queryPlanner?: object }>(`describe ${collection}`, {
      explain: { find: collection },
      verbosity: 'queryPlanner',
    });
    return JSON.stringify(queryPlanner ?? {}).includes('"stage":"SHARDING_FILTER"');
  }
}
