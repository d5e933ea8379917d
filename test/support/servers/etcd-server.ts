import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { findEtcd } from '../../../scripts/servers/programs.mjs';
import { DatabaseServer, run, scratchFolder } from './database-server.js';
import { freePort } from '../network/ports.js';
import { PeerProxy } from '../network/peer-proxy.js';
import { untilReady } from '../until.js';
import { formTopology } from './server-start-error.js';

/** etcd can run as root. */
const USER = 'root';
/** etcd always syncs each write, so use a RAM disk, which also survives a killed process. */
const PARENT = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
const MAX_OUTPUT_BYTES = 2 ** 26;
/** Matches the errors of `etcdctl` for a slow server or an election. */
const TIMED_OUT = /deadline exceeded|request timed out|leader changed/;

/** The addresses of a cluster member. */
interface Member {
  readonly name: string;
  readonly port: number;
  readonly peerPort: number;
  /** The proxy in front of its peer port, if any. */
  readonly proxy?: PeerProxy;
}

/** A real etcd server on a free port and in a scratch folder. */
export class EtcdServer extends DatabaseServer {
  /** The TLS flags for `etcdctl`. */
  private access: readonly string[] = [];
  private login: readonly string[] = [];

  private constructor(
    private readonly member: Member,
    folder: string,
    private readonly cluster: readonly Member[],
    private readonly settings: readonly string[],
  ) {
    super(member.port, folder, USER);
  }

  /** @param settings additional flags, such as `--quota-backend-bytes=100000` */
  static async start(...settings: string[]): Promise<EtcdServer> {
    const member = await newMember('one');
    const server = await EtcdServer.make(member, [member], settings);
    await server.boot();
    return server;
  }

  /** Starts a server that requires mutual TLS with the given self-signed certificate. */
  static async startSecure(certFile: string, keyFile: string): Promise<EtcdServer> {
    const member = await newMember('one');
    const url = `https://127.0.0.1:${member.port}`;
    const server = await EtcdServer.make(
      member,
      [member],
      [
        `--listen-client-urls=${url}`,
        `--advertise-client-urls=${url}`,
        `--cert-file=${certFile}`,
        `--key-file=${keyFile}`,
        `--trusted-ca-file=${certFile}`,
        '--client-cert-auth',
      ],
    );
    server.access = ['--cacert', certFile, '--cert', certFile, '--key', keyFile];
    await server.boot();
    return server;
  }

  /** @internal */
  static async make(
    member: Member,
    cluster: readonly Member[],
    settings: readonly string[],
  ): Promise<EtcdServer> {
    return new EtcdServer(member, await scratchFolder('etcd', USER, PARENT), cluster, settings);
  }

  /** The URL to pass to `etcd()`. */
  get url(): string {
    return `${this.access.length > 0 ? 'https' : 'http'}://${this.address}`;
  }

  get processIds(): readonly number[] {
    return this.processId === undefined ? [] : [this.processId];
  }

  /** Runs `etcdctl` and returns its output. */
  ctl(...args: string[]): Promise<string> {
    return this.runCtl('', args);
  }

  /** Passes the value on stdin, because it may exceed the argument size limit. */
  async put(key: string, value: string): Promise<void> {
    await this.runCtl(value, ['put', key]);
  }

  private async runCtl(input: string, args: readonly string[]): Promise<string> {
    const found = programs();
    const env = { ...process.env, ETCDCTL_API: '3' };
    const options = { env, maxBuffer: MAX_OUTPUT_BYTES };
    const execution = run(
      found.etcdctl,
      ['--endpoints', this.url, ...this.access, ...this.login, ...args],
      options,
    );
    // It may exit without reading stdin. Its exit code reports failures.
    execution.child.stdin?.on('error', () => undefined).end(input);
    try {
      return (await execution).stdout;
    } catch (error) {
      throw TIMED_OUT.test(String(error)) ? timingFailure(error) : error;
    }
  }

  async keys(prefix: string): Promise<string[]> {
    return (await this.ctl('get', '--prefix', '--keys-only', prefix)).split('\n').filter(Boolean);
  }

  /** Compacts the history up to the current revision. */
  async compact(): Promise<void> {
    // A delete succeeds even when the quota is exhausted.
    const text = await this.ctl('del', 'nothing', '-w', 'json');
    await this.ctl('compact', /"revision":(\d+)/.exec(text)?.[1] ?? '');
  }

  /** Enables authentication, and returns a user with only the documented privileges. */
  async enableAuth(): Promise<{ username: string; password: string }> {
    await this.ctl('user', 'add', 'root:root');
    await this.ctl('user', 'add', 'locks:secret');
    await this.ctl('role', 'add', 'locks');
    await this.ctl('role', 'grant-permission', 'locks', 'readwrite', '--prefix=true', 'interlock/');
    await this.ctl('user', 'grant-role', 'locks', 'locks');
    await this.ctl('auth', 'enable');
    this.login = ['--user', 'root:root'];
    return { username: 'locks', password: 'secret' };
  }

  /** Saves a snapshot for `restoreSnapshot`. */
  async saveSnapshot(): Promise<void> {
    await this.ctl('snapshot', 'save', join(this.folder, 'snapshot'));
  }

  /** Restarts a single member from its saved snapshot. */
  async restoreSnapshot(): Promise<void> {
    await this.removeData();
    const identity = this.command().filter((flag) => /^--(name|data-dir|initial-)/.test(flag));
    const { etcdctl } = programs();
    // etcd 3.6 restores only with etcdutl, which 3.4 lacks.
    const etcdutl = etcdctl.replace(/ctl$/, 'utl');
    const args = ['snapshot', 'restore', join(this.folder, 'snapshot'), ...identity];
    await run(existsSync(etcdutl) ? etcdutl : etcdctl, args);
    await this.boot();
  }

  /** Restarts a single member without its data. */
  async restartEmpty(): Promise<void> {
    await this.removeData();
    this.login = [];
    await this.boot();
  }

  private async removeData(): Promise<void> {
    await this.kill();
    await rm(join(this.folder, 'data'), { recursive: true });
  }

  /** Starts a non-voting member of the same cluster. The caller stops it. */
  async addLearner(): Promise<EtcdServer> {
    const member = await newMember('learner');
    await this.ctl('member', 'add', member.name, '--learner', `--peer-urls=${peerUrlOf(member)}`);
    const learner = await EtcdServer.make(
      member,
      [...this.cluster, member],
      ['--initial-cluster-state=existing'],
    );
    await learner.begin();
    await untilReady(async () => (await learner.isLeader()) === false, 'the learner serves');
    return learner;
  }

  /** Undefined while it does not answer. */
  async isLeader(): Promise<boolean | undefined> {
    const status = await this.status();
    return status && status.leader === status.id;
  }

  async version(): Promise<string | undefined> {
    const text = await this.ctl('endpoint', 'status', '-w', 'json');
    return /"version":"([^"]+)"/.exec(text)?.[1];
  }

  /** The member id in the format of `etcdctl`. */
  async id(): Promise<string> {
    let id: bigint | undefined;
    await untilReady(async () => (id = (await this.status())?.id) !== undefined, 'the member responds');
    return id!.toString(16);
  }

  private async status(): Promise<{ readonly id: bigint; readonly leader: bigint } | undefined> {
    const text = await this.ctl('endpoint', 'status', '-w', 'json', '--command-timeout', '1s').catch(
      () => '',
    );
    // Member ids exceed the safe integer range.
    const found = (name: string): bigint => BigInt(new RegExp(`"${name}":(\\d+)`).exec(text)?.[1] ?? 0);
    return text.includes('member_id') ? { id: found('member_id'), leader: found('leader') } : undefined;
  }

  /** @internal */
  begin(): Promise<void> {
    return this.launch();
  }

  /** Resolves when the member is ready, which requires a quorum. */
  untilUp(): Promise<void> {
    return this.waitUntilUp();
  }

  protected command(): [string, ...string[]] {
    const { name, port, peerPort } = this.member;
    const client = `http://127.0.0.1:${port}`;
    const peer = `http://127.0.0.1:${peerPort}`;
    const own = new Map(
      [
        `--name=${name}`,
        `--data-dir=${join(this.folder, 'data')}`,
        `--listen-client-urls=${client}`,
        `--advertise-client-urls=${client}`,
        `--listen-peer-urls=${peer}`,
        `--initial-advertise-peer-urls=${peerUrlOf(this.member)}`,
        `--initial-cluster=${this.cluster.map((one) => `${one.name}=${peerUrlOf(one)}`).join(',')}`,
        // These lower the minimum lease TTL to one second.
        '--heartbeat-interval=50',
        '--election-timeout=500',
        '--logger=zap',
        '--log-level=error',
        ...this.settings,
      ].map((setting): [string, string] => [setting.split('=', 1)[0] ?? '', setting]),
    );
    return [programs().etcd, ...own.values()];
  }

  protected async ping(): Promise<void> {
    await this.ctl('get', 'nothing', '--command-timeout', '1s', '--dial-timeout', '500ms');
  }
}

/** A three-member etcd cluster. */
export class EtcdCluster implements AsyncDisposable {
  private constructor(
    readonly servers: readonly EtcdServer[],
    private readonly proxies: readonly PeerProxy[],
  ) {}

  static async start(...settings: string[]): Promise<EtcdCluster> {
    return EtcdCluster.of(await threeMembers(), settings);
  }

  /** Starts a cluster that supports `isolate`. */
  static async startPartitionable(): Promise<EtcdCluster> {
    const withProxy = async (one: Member): Promise<Member> => ({
      ...one,
      proxy: await PeerProxy.to(one.peerPort),
    });
    return EtcdCluster.of(await Promise.all((await threeMembers()).map(withProxy)), []);
  }

  private static async of(members: readonly Member[], settings: readonly string[]): Promise<EtcdCluster> {
    const servers = await Promise.all(members.map((member) => EtcdServer.make(member, members, settings)));
    const cluster = new EtcdCluster(
      servers,
      members.flatMap(({ proxy }) => proxy ?? []),
    );
    return formTopology(cluster, async () => {
      // No member is ready until there is a quorum.
      await Promise.all(servers.map((server) => server.begin()));
      await cluster.untilUp();
    });
  }

  get url(): string {
    return this.servers.map(({ url }) => url).join(',');
  }

  /** Waits for a leader, because a busy machine can cause an election at any time. */
  async leader(): Promise<EtcdServer> {
    let leader: EtcdServer | undefined;
    await untilReady(
      async () => (leader = await this.currentLeader()) !== undefined,
      'a leader',
      undefined,
      100,
    );
    return leader!;
  }

  private async currentLeader(): Promise<EtcdServer | undefined> {
    for (const server of this.servers) if (await server.isLeader()) return server;
    return undefined;
  }

  async followers(): Promise<EtcdServer[]> {
    const leader = await this.leader();
    return this.servers.filter((server) => server !== leader);
  }

  /** Partitions a member from its peers. Clients can still reach all members. */
  async isolate(server: EtcdServer): Promise<void> {
    const id = await server.id();
    this.proxies.forEach((proxy, nth) => proxy.block((from) => from === id || this.servers[nth] === server));
  }

  async untilUp(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.untilUp()));
  }

  async stop(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

async function newMember(name: string): Promise<Member> {
  return { name, port: await freePort(), peerPort: await freePort() };
}

async function threeMembers(): Promise<Member[]> {
  return [await newMember('one'), await newMember('two'), await newMember('three')];
}

function peerUrlOf({ proxy, peerPort }: Member): string {
  return `http://127.0.0.1:${proxy?.port ?? peerPort}`;
}

function programs(): { etcd: string; etcdctl: string } {
  const found = findEtcd();
  if (!found) throw new Error('etcd is missing: run `node scripts/servers/prerequisites.mjs`.');
  return found;
}
