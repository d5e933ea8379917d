import { dirname, join } from 'node:path';
import { MongoClient, type Document } from 'mongodb';
import { findMongodb } from '../../../scripts/servers/programs.mjs';
import { freePort } from '../network/ports.js';
import { ClockShim } from './clock-shim.js';
import { DatabaseServer, scratchFolder } from './database-server.js';
import { DATABASE, MongodbServer } from './mongodb-server.js';
import { formTopology } from './server-start-error.js';

const USER = 'root';

/** A real mongos whose clock can be shifted. */
export class MongodbRouter extends DatabaseServer {
  private constructor(
    port: number,
    folder: string,
    private readonly configServers: string,
    readonly clock: ClockShim,
  ) {
    super(port, folder, USER);
  }

  static async start(configServers: string): Promise<MongodbRouter> {
    const folder = await scratchFolder('mongos', USER);
    const router = new MongodbRouter(await freePort(), folder, configServers, await ClockShim.compile());
    await router.boot();
    return router;
  }

  async admin(command: Document, timeoutMs = 60_000): Promise<Document> {
    const client = new MongoClient(`mongodb://${this.address}`, { serverSelectionTimeoutMS: timeoutMs });
    try {
      return await client.db('admin').command(command);
    } finally {
      await client.close();
    }
  }

  override async stop(): Promise<void> {
    await super.stop();
    await this.clock[Symbol.asyncDispose]();
  }

  protected command(): [string, ...string[]] {
    return [
      'env',
      ...Object.entries(this.clock.environment).map(([name, value]) => `${name}=${value}`),
      join(dirname(findMongodb() ?? ''), 'mongos'),
      `--configdb=${this.configServers}`,
      `--port=${this.port}`,
      '--bind_ip=127.0.0.1',
      '--nounixsocket',
      '--quiet',
      '--setParameter=diagnosticDataCollectionEnabled=false',
    ];
  }

  protected ping(): Promise<unknown> {
    return this.admin({ ping: 1 }, 500);
  }
}

/** A config server, two shards of one member each, and two routers. The database starts on `shard0`. */
export class MongodbShardedCluster implements AsyncDisposable {
  readonly shards: MongodbServer[] = [];
  readonly routers: MongodbRouter[] = [];
  private readonly started: DatabaseServer[] = [];

  static start(): Promise<MongodbShardedCluster> {
    const cluster = new MongodbShardedCluster();
    return formTopology(cluster, () => cluster.form());
  }

  urlOf(...routers: readonly MongodbRouter[]): string {
    return `mongodb://${routers.map(({ address }) => address).join(',')}/${DATABASE}`;
  }

  admin(command: Document): Promise<Document> {
    return this.routers[0]!.admin(command);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.started.map((server) => server.stop()));
  }

  private async form(): Promise<void> {
    const config = await this.startSet('config', '--configsvr');
    while (this.routers.length < 2) {
      const router = await MongodbRouter.start(`config/${config.address}`);
      this.started.push(router);
      this.routers.push(router);
    }
    for (const name of ['shard0', 'shard1']) {
      const shard = await this.startSet(name, '--shardsvr');
      this.shards.push(shard);
      await this.admin({ addShard: `${name}/${shard.address}`, name });
    }
    await this.admin({ enableSharding: DATABASE, primaryShard: 'shard0' });
  }

  private async startSet(name: string, role: string): Promise<MongodbServer> {
    const server = await MongodbServer.start(role, `--replSet=${name}`, '--oplogSize=64');
    this.started.push(server);
    await server.admin({ replSetInitiate: { _id: name, members: [{ _id: 0, host: server.address }] } });
    await server.untilPrimary();
    return server;
  }
}
