import { mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { scratchParent } from './scratch-parent.js';
import { asUser, GuardedProcess } from '../processes/guarded-process.js';
import { ServerStartError } from './server-start-error.js';

const BOOT_LIMIT_MS = 60_000;

export const run = promisify(execFile);

/** Creates a temporary directory that `user` can write to. */
export async function scratchFolder(name: string, user: string, parent = scratchParent()): Promise<string> {
  const folder = await mkdtemp(join(parent, `interlock-${name}-`));
  if (process.getuid?.() === 0) await run('chown', [user, folder]);
  return folder;
}

/** A real database server on a free port and in a scratch folder. */
export abstract class DatabaseServer implements AsyncDisposable {
  protected process: GuardedProcess | undefined;

  protected constructor(
    readonly port: number,
    protected readonly folder: string,
    private readonly user: string,
  ) {}

  /** The command line that starts the server on its port and directory. */
  protected abstract command(more: readonly string[]): readonly [string, ...string[]];

  /** Rejects until the server responds. */
  protected abstract ping(): Promise<unknown>;

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get alive(): boolean {
    return this.process !== undefined;
  }

  /** Undefined while the server is not running. */
  protected get processId(): number | undefined {
    return this.process?.processId;
  }

  /** Stops answering, with all connections left open. */
  freeze(): Promise<void> {
    return this.running.freeze();
  }

  thaw(): Promise<void> {
    return this.running.thaw();
  }

  /** Kills the server immediately, as in a crash. */
  async kill(): Promise<void> {
    await this.process?.kill();
    this.process = undefined;
  }

  /** Restarts on the same port with the committed data. */
  async restart(): Promise<void> {
    await this.kill();
    await this.boot();
  }

  /** Copies the data directory, as a disk snapshot does. Returns a function that restarts from the copy, once. */
  async backUp(): Promise<() => Promise<void>> {
    const backup = join(this.folder, 'backup');
    await this.freeze();
    await run('cp', ['-Rp', join(this.folder, 'data'), backup]).finally(() => this.thaw());
    return () => this.replaceData((data) => rename(backup, data));
  }

  /** Restarts with the data directory that `create` puts in place of the present one. */
  async replaceData(create: (path: string) => Promise<unknown>): Promise<void> {
    const data = join(this.folder, 'data');
    await this.kill();
    await rm(data, { recursive: true });
    await create(data);
    await this.boot();
  }

  async stop(): Promise<void> {
    await this.kill();
    await rm(this.folder, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Ends the recovery started by `load` and waits until the server is ready. */
  async haveLoaded(): Promise<void> {
    await rm(this.loading, { force: true });
    await this.waitUntilUp();
  }

  protected async boot(): Promise<void> {
    await this.launch();
    await this.waitUntilUp();
  }

  /** Starts a server that stays in recovery while the file `loading` exists. */
  protected async load(...more: readonly string[]): Promise<void> {
    await writeFile(this.loading, 'to be read');
    await this.launch(...more);
  }

  protected get loading(): string {
    return join(this.folder, 'loading');
  }

  protected async launch(...more: readonly string[]): Promise<void> {
    const [program, ...args] = this.command(more);
    this.process = await GuardedProcess.start(this.folder, ...asUser(this.user, program, args));
  }

  protected async waitUntilUp(): Promise<void> {
    const endMs = performance.now() + BOOT_LIMIT_MS;
    while (!(await this.answers())) {
      if (performance.now() > endMs) {
        const log = await readFile(join(this.folder, 'server.log'), 'utf8').catch(() => '');
        await this.stop();
        throw new ServerStartError(`${this.command([])[0]} did not start:\n${log}`);
      }
      await sleep(20);
    }
  }

  private answers(): Promise<boolean> {
    return this.ping().then(
      () => true,
      () => false,
    );
  }

  private get running(): GuardedProcess {
    if (!this.process) throw new Error('the server is not running');
    return this.process;
  }
}
