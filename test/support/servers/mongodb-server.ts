import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MongoClient, type Collection, type Db, type Document } from 'mongodb';
import { ramOrDisk } from './scratch-parent.js';
import { findMongodb } from '../../../scripts/servers/programs.mjs';
import { freePort } from '../network/ports.js';
import { untilReady } from '../until.js';
import { DatabaseServer, scratchFolder } from './database-server.js';
import { formTopology } from './server-start-error.js';

/** The database in the URLs of test servers. */
export const DATABASE = 'app';
export const REPLICA_SET = 'rs';
/** The `appName` of the tests' own connections. */
const OBSERVER = 'test-observer';

/** mongod can run as root. */
const USER = 'root';
const MEMBER_SETTINGS = [`--replSet=${REPLICA_SET}`, '--oplogSize=64'];
const CLOSE_TIMEOUT_MS = 200;

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

const ROOT: Credentials = { username: 'root', password: 'root' };

/** A real mongod on a free port and in a scratch folder, with test commands enabled. */
export class MongodbServer extends DatabaseServer {
  private observer: MongoClient | undefined;
  private requiresAuth = false;

  private constructor(
    port: number,
    folder: string,
    private readonly settings: readonly string[],
  ) {
    super(port, folder, USER);
  }

  /**
   * Starts a standalone server.
   * @param settings additional flags, such as `--setParameter=ttlMonitorSleepSecs=1`
   */
  static async start(...settings: string[]): Promise<MongodbServer> {
    // Majority writes sync the journal.
    const folder = await scratchFolder('mongodb', USER, ramOrDisk());
    await mkdir(join(folder, 'data'));
    const server = new MongodbServer(await freePort(), folder, settings);
    await server.boot();
    return server;
  }

  /** Starts a one-member replica set, which has change streams and transactions. */
  static async startReplicated(...settings: string[]): Promise<MongodbServer> {
    return MongodbServer.initiate(await MongodbServer.startMember(...settings));
  }

  private static initiate(server: MongodbServer): Promise<MongodbServer> {
    return formTopology(server, async () => {
      await server.admin({
        replSetInitiate: { _id: REPLICA_SET, members: [{ _id: 0, host: server.address }] },
      });
      await server.untilPrimary();
    });
  }

  /** Starts a member of a replica set that is not initiated yet. */
  static startMember(...settings: string[]): Promise<MongodbServer> {
    return MongodbServer.start(...MEMBER_SETTINGS, ...settings);
  }

  /** The URL to pass to `mongodb()`. It has no query string. */
  get url(): string {
    return `mongodb://${this.address}/${DATABASE}`;
  }

  urlFor({ username, password }: Credentials): string {
    return this.url.replace('//', `//${encodeURIComponent(username)}:${encodeURIComponent(password)}@`);
  }

  get processIds(): readonly number[] {
    return this.processId === undefined ? [] : [this.processId];
  }

  /** A direct connection with all privileges. It is closed when the server is killed or restarted. */
  get client(): MongoClient {
    return (this.observer ??= this.newClient());
  }

  get db(): Db {
    return this.client.db(DATABASE);
  }

  collection<T extends Document = Document & { _id: string }>(name = 'interlock'): Collection<T> {
    return this.db.collection<T>(name);
  }

  admin(command: Document): Promise<Document> {
    return this.client.db('admin').command(command);
  }

  /** Enables a fail point, such as `failCommand`. Returns a function that disables it. */
  async failPoint(
    name: string,
    data: Document = {},
    mode: 'alwaysOn' | { times: number } | { skip: number } = 'alwaysOn',
  ): Promise<() => Promise<void>> {
    await this.admin({ configureFailPoint: name, mode, data });
    return async () => void (await this.admin({ configureFailPoint: name, mode: 'off' }));
  }

  /** Restarts a single server with authentication, and returns a user with the `readWrite` role. */
  async enableAuth(): Promise<Credentials> {
    await this.admin({ createUser: ROOT.username, pwd: ROOT.password, roles: ['root'] });
    const user = { username: 'locks', password: 'secret' };
    const writeConcern = { w: 'majority', j: true };
    await this.db.command({
      createUser: user.username,
      pwd: user.password,
      roles: ['readWrite'],
      writeConcern,
    });
    await writeFile(this.keyFile, 'interlocktests', { mode: 0o600 });
    this.requiresAuth = true;
    await this.restart();
    await this.untilPrimary();
    return user;
  }

  /** Creates a user that may only perform `actions`, such as `find`, on one collection. */
  async createUser(
    username: string,
    actions: readonly string[],
    collection = 'interlock',
  ): Promise<Credentials> {
    const privileges = [{ resource: { db: DATABASE, collection }, actions }];
    await this.db.command({ createRole: username, privileges, roles: [] });
    await this.db.command({ createUser: username, pwd: 'secret', roles: [username] });
    return { username, password: 'secret' };
  }

  /** Restarts without its data, which includes any replica set configuration. */
  restartEmpty(): Promise<void> {
    this.requiresAuth = false;
    return this.replaceData((data) => mkdir(data));
  }

  /** A standalone server counts as primary. Undefined in any other state, and while it does not respond. */
  async role(): Promise<'primary' | 'secondary' | undefined> {
    const state = await this.ping().catch(() => undefined);
    if (state?.['ismaster']) return 'primary';
    return state?.['secondary'] ? 'secondary' : undefined;
  }

  /** A restarted one-member replica set responds before it accepts writes. */
  untilPrimary(): Promise<void> {
    return untilReady(async () => (await this.role()) === 'primary', 'mongod accepts writes', undefined, 50);
  }

  async version(): Promise<string> {
    return String((await this.admin({ buildInfo: 1 }))['version']);
  }

  override async kill(): Promise<void> {
    const { observer } = this;
    this.observer = undefined;
    // Closing sends a command, which a paused or dead server never answers.
    await Promise.race([observer?.close(), sleep(CLOSE_TIMEOUT_MS, undefined, { ref: false })]);
    await super.kill();
  }

  protected command(): [string, ...string[]] {
    const program = findMongodb();
    if (!program) throw new Error('mongod is missing: run `node scripts/servers/prerequisites.mjs mongodb`.');
    return [
      program,
      `--dbpath=${join(this.folder, 'data')}`,
      `--port=${this.port}`,
      '--bind_ip=127.0.0.1',
      '--nounixsocket',
      '--quiet',
      '--wiredTigerCacheSizeGB=0.25',
      // The default journal takes 200 MB.
      '--wiredTigerEngineConfigString=log=(file_max=10MB,prealloc=false)',
      '--setParameter=enableTestCommands=1',
      '--setParameter=diagnosticDataCollectionEnabled=false',
      ...(this.requiresAuth ? ['--auth', `--keyFile=${this.keyFile}`] : []),
      ...this.settings,
    ];
  }

  /** Uses a new client, because an existing one delays reconnection. */
  protected async ping(): Promise<Document> {
    const client = this.newClient(500);
    try {
      return await client.db('admin').command({ isMaster: 1 });
    } finally {
      await client.close();
    }
  }

  private newClient(timeoutMs?: number): MongoClient {
    return new MongoClient(`mongodb://${this.address}`, {
      appName: OBSERVER,
      directConnection: true,
      minHeartbeatFrequencyMS: 50,
      serverSelectionTimeoutMS: timeoutMs ?? 5_000,
      socketTimeoutMS: timeoutMs ?? 60_000,
      ...(this.requiresAuth && { auth: ROOT }),
    });
  }

  private get keyFile(): string {
    return join(this.folder, 'key');
  }
}
