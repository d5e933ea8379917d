import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { findZookeeper } from '../../../scripts/servers/programs.mjs';
import { DatabaseServer, scratchFolder } from './database-server.js';
import { freePort } from '../network/ports.js';
import { untilReady } from '../until.js';
import { ZookeeperAdmin } from '../backends/zookeeper-admin.js';
import { formTopology, ServerStartError } from './server-start-error.js';

/** ZooKeeper can run as root. */
const USER = 'root';
const CALL_LIMIT_MS = 5_000;
/** Three servers on a busy machine were seen to need ten seconds. */
const AGREEMENT_LIMIT_MS = 15_000;
const MAX_ATTEMPTS = 3;
const NOT_SERVING = 'is not currently serving requests\n';

/** The addresses of an ensemble member. */
interface Member {
  readonly id: number;
  readonly port: number;
  readonly peerPort: number;
  readonly votePort: number;
}

/** A small heap and minimal JIT compilation cut the startup time to a second or two. */
const FLAGS = ['-Xmx96m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-Xshare:auto'];
const PROPERTIES = [
  // The page cache survives a killed process.
  'zookeeper.forceSync=no',
  'zookeeper.preAllocSize=256',
  'zookeeper.snapCount=100000',
  'znode.container.checkIntervalMs=500',
  'org.slf4j.simpleLogger.defaultLogLevel=warn',
];
const SETTINGS = [
  'tickTime=100',
  'maxSessionTimeout=60000',
  'maxClientCnxns=0',
  'initLimit=100',
  'syncLimit=20',
  'admin.enableServer=false',
  '4lw.commands.whitelist=*',
  'clientPortAddress=127.0.0.1',
];

/** A real ZooKeeper server on a free port and in a scratch folder. */
export class ZookeeperServer extends DatabaseServer {
  private constructor(
    port: number,
    folder: string,
    private readonly properties: readonly string[],
  ) {
    super(port, folder, USER);
  }

  /** @param settings additional settings, such as `maxClientCnxns=5` */
  static async start(...settings: string[]): Promise<ZookeeperServer> {
    const server = await ZookeeperServer.make(await freePort(), settings);
    await server.boot();
    return server;
  }

  /** @internal */
  static async make(
    port: number,
    settings: readonly string[],
    member?: Member,
    properties: readonly string[] = [],
  ): Promise<ZookeeperServer> {
    const folder = await scratchFolder('zookeeper', USER);
    const data = join(folder, 'data');
    await mkdir(data);
    if (member) await writeFile(join(data, 'myid'), String(member.id));
    const own = new Map([...SETTINGS, `clientPort=${port}`, `dataDir=${data}`, ...settings].map(pairOf));
    await writeFile(join(folder, 'zoo.cfg'), [...own].map(([name, value]) => `${name}=${value}\n`).join(''));
    return new ZookeeperServer(port, folder, properties);
  }

  /** The connection string to pass to `zookeeper()`. */
  get url(): string {
    return this.address;
  }

  get processIds(): readonly number[] {
    return this.processId === undefined ? [] : [this.processId];
  }

  /** Runs a four-letter command, with a timeout. */
  async ask(word: string): Promise<string> {
    const socket = createConnection(this.port, '127.0.0.1');
    const limit = setTimeout(() => socket.destroy(new Error('no answer')), CALL_LIMIT_MS);
    try {
      await once(socket, 'connect');
      socket.write(word);
      let response = '';
      for await (const chunk of socket.setEncoding('utf8')) {
        response += String(chunk);
        // Early in its startup, 3.8.0 fails to close the connection after this response.
        if (response.endsWith(NOT_SERVING)) break;
      }
      return response;
    } finally {
      clearTimeout(limit);
      socket.destroy();
    }
  }

  /** A metric from `mntr`, such as `watch_count`. */
  async figure(name: string): Promise<number> {
    const found = new RegExp(`^zk_${name}\\s+(\\S+)`, 'm').exec(await this.ask('mntr'));
    return Number(found?.[1]);
  }

  /** Lists all descendants of a znode. */
  async paths(folder: string): Promise<string[]> {
    await using admin = await ZookeeperAdmin.connect(this.port);
    return await admin.paths(folder);
  }

  /** leader, follower or standalone; undefined while it does not serve. */
  async mode(): Promise<string | undefined> {
    const answer = await this.ask('srvr').catch(() => '');
    return /^Mode: (\w+)/m.exec(answer)?.[1];
  }

  /** @internal */
  begin(): Promise<void> {
    return this.launch();
  }

  /** Resolves when it serves. */
  untilUp(): Promise<void> {
    return this.waitUntilUp();
  }

  protected command(): [string, ...string[]] {
    const found = findZookeeper();
    if (!found) throw new Error('ZooKeeper is missing: run `node scripts/servers/prerequisites.mjs`.');
    const properties = [...PROPERTIES, ...this.properties].map((property) => `-D${property}`);
    const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain';
    return [found.java, ...FLAGS, ...properties, '-cp', found.classPath, main, join(this.folder, 'zoo.cfg')];
  }

  protected async ping(): Promise<void> {
    if ((await this.mode()) === undefined) throw new Error('it does not serve yet');
  }
}

/** A three-member ZooKeeper ensemble. */
export class ZookeeperEnsemble implements AsyncDisposable {
  private constructor(readonly servers: readonly ZookeeperServer[]) {}

  static start(...settings: string[]): Promise<ZookeeperEnsemble> {
    return ZookeeperEnsemble.startWith([], settings);
  }

  /** @param properties Java system properties, such as `readonlymode.enabled=true` */
  static async startWith(
    properties: readonly string[],
    settings: readonly string[] = [],
  ): Promise<ZookeeperEnsemble> {
    const members: Member[] = [];
    for (const id of [1, 2, 3])
      members.push({ id, port: await freePort(), peerPort: await freePort(), votePort: await freePort() });
    const list = members.map(
      ({ id, peerPort, votePort }) => `server.${id}=127.0.0.1:${peerPort}:${votePort}`,
    );
    const servers = await Promise.all(
      members.map((member) => ZookeeperServer.make(member.port, [...list, ...settings], member, properties)),
    );
    const ensemble = new ZookeeperEnsemble(servers);
    return formTopology(ensemble, async () => {
      // No member is ready until there is a quorum.
      await Promise.all(servers.map((server) => server.begin()));
      await ensemble.untilUp();
    });
  }

  get url(): string {
    return this.servers.map(({ address }) => address).join(',');
  }

  /** Waits for a leader, because a busy machine can cause an election at any time. */
  async leader(): Promise<ZookeeperServer> {
    let leader: ZookeeperServer | undefined;
    await untilReady(
      async () => (leader = await this.currentLeader()) !== undefined,
      'a leader',
      undefined,
      100,
    );
    return leader!;
  }

  private async currentLeader(): Promise<ZookeeperServer | undefined> {
    for (const server of this.servers) if ((await server.mode()) === 'leader') return server;
    return undefined;
  }

  async followers(): Promise<ZookeeperServer[]> {
    const leader = await this.leader();
    return this.servers.filter((server) => server !== leader);
  }

  /** Resolves when every member is part of a quorum. Its mode is no proof: a resumed member reports a stale one. */
  async untilUp(): Promise<void> {
    for (let tries = 1; ; tries++) {
      await Promise.all(this.servers.map((server) => server.untilUp()));
      const agreements = this.servers.map(({ port }) =>
        untilReady(() => servesClients(port), 'an agreement', AGREEMENT_LIMIT_MS),
      );
      const [trouble] = (await Promise.allSettled(agreements)).filter(({ status }) => status === 'rejected');
      if (!trouble) return;
      if (tries === MAX_ATTEMPTS) throw new ServerStartError('the servers do not agree', { cause: trouble });
      // In 3.8.0, a leader that lost all followers may wait forever for acknowledgements of in-flight proposals.
      const leader = await this.currentLeader();
      await leader?.kill();
      await leader?.restart();
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** Opening a session requires a quorum. */
async function servesClients(port: number): Promise<boolean> {
  const admin = await ZookeeperAdmin.connect(port).catch(() => undefined);
  await admin?.[Symbol.asyncDispose]();
  return admin !== undefined;
}

function pairOf(setting: string): [string, string] {
  const at = setting.indexOf('=');
  return [setting.slice(0, at), setting.slice(at + 1)];
}
