import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { scratchParent } from './scratch-parent.js';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { findRedisServer } from '../../../scripts/servers/programs.mjs';
import { frozen } from '../processes/frozen.js';
import { countServer } from './running-servers.js';
import { freePort } from '../network/ports.js';
import { ServerStartError } from './server-start-error.js';

const BOOT_LIMIT_MS = 60_000;
const CALL_LIMIT_MS = 15_000;
/** The call timeout for a server that the test has paused. */
const FROZEN_LIMIT_MS = 500;
const CONFIGURATION = 'redis.conf';

/**
 * Starts the server, prints its pid and waits for stdin to close, which happens however this process exits. Then kills
 * the server, even a paused one. It ignores signals to the whole process group, such as Ctrl+C.
 */
const GUARD = `"$0" "$@" >redis.log 2>&1 & trap '' INT TERM HUP; echo $!; cat >/dev/null
kill -9 $! 2>/dev/null; wait`;

export interface RedisServerOptions {
  /** Default: redis-server. */
  readonly program?: string;
  readonly port?: number;
  /** Command-line flags, which override the file at each start. */
  readonly settings?: readonly string[];
  /** The lines of its configuration file, which the server itself may rewrite. */
  readonly file?: readonly string[];
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
}

/** A real redis-server on a free port and in a scratch folder. */
export class RedisServer implements AsyncDisposable {
  private guard: ChildProcess | undefined;
  /** Changes at each restart. */
  processId = 0;

  private constructor(
    private readonly program: string,
    readonly port: number,
    readonly folder: string,
    private readonly settings: readonly string[],
    private readonly environment: Readonly<Record<string, string>>,
  ) {}

  /** @param settings as on the command line of redis-server */
  static start(...settings: string[]): Promise<RedisServer> {
    return RedisServer.launch({ settings });
  }

  static async launch(plan: RedisServerOptions): Promise<RedisServer> {
    const { program = findRedisServer(), port, settings = [], file = [], environment = {} } = plan;
    if (!program) throw new Error('redis-server is missing: run `node scripts/servers/prerequisites.mjs`.');
    const folder = await mkdtemp(join(scratchParent(), 'interlock-redis-'));
    await writeFile(join(folder, CONFIGURATION), file.map((line) => `${line}\n`).join(''));
    const server = new RedisServer(program, port ?? (await freePort()), folder, settings, environment);
    await server.boot();
    return server;
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get alive(): boolean {
    return this.guard !== undefined;
  }

  /** Runs one command with a timeout. Uses a new connection, so it works in any server state. */
  async call(command: string, ...args: (string | number)[]): Promise<unknown> {
    const limitMs = frozen.has(this) ? FROZEN_LIMIT_MS : CALL_LIMIT_MS;
    const client = new Redis({
      port: this.port,
      lazyConnect: true,
      enableReadyCheck: false,
      retryStrategy: () => null,
      connectTimeout: limitMs,
      maxRetriesPerRequest: 0,
    });
    client.on('error', () => undefined);
    let isLate = false;
    const limit = setTimeout(() => {
      isLate = true;
      client.disconnect();
    }, limitMs);
    try {
      await client.connect();
      return await client.call(command, ...args);
    } catch (error) {
      throw isLate ? timingFailure(error) : error;
    } finally {
      clearTimeout(limit);
      client.disconnect();
    }
  }

  /** The fields of an INFO section. */
  async info(section: string): Promise<ReadonlyMap<string, string>> {
    const text = String(await this.call('INFO', section));
    return new Map(
      [...text.matchAll(/^([^:#\r\n]+):(.*?)\r?$/gm)].map(([, name = '', value = '']) => [name, value]),
    );
  }

  /** Stops answering, with all connections left open. */
  freeze(): void {
    process.kill(this.processId, 'SIGSTOP');
    frozen.add(this);
  }

  thaw(): void {
    process.kill(this.processId, 'SIGCONT');
    frozen.delete(this);
  }

  /** Kills the server immediately, as in a crash. */
  async kill(): Promise<void> {
    const { guard } = this;
    if (!guard) return;
    this.guard = undefined;
    frozen.delete(this);
    const exit = once(guard, 'exit');
    guard.stdin?.end();
    await exit;
  }

  /** Restarts with the same port and configuration. Data is lost unless persistence is enabled. */
  async restart(): Promise<void> {
    await this.kill();
    await this.boot();
  }

  async stop(): Promise<void> {
    await this.kill();
    // An AOF rewrite child may still be running.
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  private async boot(): Promise<void> {
    const basics = ['--port', String(this.port), '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'];
    const args = [join(this.folder, CONFIGURATION), ...basics, '--dir', this.folder, ...this.settings];
    const guard = spawn('sh', ['-c', GUARD, this.program, ...args], {
      cwd: this.folder,
      env: { ...process.env, ...this.environment },
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    await once(guard, 'spawn');
    countServer(guard);
    this.guard = guard;
    const [line] = (await once(createInterface(guard.stdout), 'line')) as [string];
    this.processId = Number(line);
    await this.waitUntilUp();
  }

  private async waitUntilUp(): Promise<void> {
    const endMs = performance.now() + BOOT_LIMIT_MS;
    while (!(await this.answers())) {
      if (performance.now() > endMs) {
        const log = await readFile(join(this.folder, 'redis.log'), 'utf8').catch(() => '');
        await this.stop();
        throw new ServerStartError(`redis-server did not start:\n${log}`);
      }
      await sleep(10);
    }
  }

  /** Any reply but LOADING counts, including an authentication error. */
  private async answers(): Promise<boolean> {
    const socket = createConnection(this.port, '127.0.0.1');
    try {
      await once(socket, 'connect');
      socket.write('PING\r\n');
      const [reply] = (await once(socket, 'data')) as [Buffer];
      return !reply.toString().startsWith('-LOADING');
    } catch {
      return false;
    } finally {
      socket.destroy();
    }
  }
}
