import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdir, readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { frozen } from './frozen.js';

/**
 * The shell starts the program, tells its process id, and waits for its own standard input to end. That ends with this
 * process, however it ends, and then the program is killed with all its children, even frozen ones.
 */
const GUARD =
  '"$0" "$@" >server.log 2>&1 & echo $!; cat >/dev/null; kill -9 $! $(ps -o pid= --ppid $!) 2>/dev/null; wait';

const MOST_LOOKS = 2_000;

/** A program, and the processes that it makes. It never outlives this process. */
export class GuardedProcess {
  private constructor(
    private readonly guard: ChildProcess,
    readonly processId: number,
  ) {}

  /** @param folder where it runs, and where its output goes: `server.log` */
  static async start(folder: string, program: string, given: readonly string[]): Promise<GuardedProcess> {
    const guard = spawn('sh', ['-c', GUARD, program, ...given], {
      cwd: folder,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    const [line] = (await once(createInterface(guard.stdout), 'line')) as [string];
    return new GuardedProcess(guard, Number(line));
  }

  get alive(): boolean {
    return this.guard.exitCode === null && this.guard.signalCode === null;
  }

  /** Stops all its processes, with their connections left open; resolves when they stand still. */
  async freeze(): Promise<void> {
    frozen.add(this);
    // the parent first: it makes no more of them then
    this.signal(this.processId, 'SIGSTOP');
    const children = await this.children();
    for (const child of children) this.signal(child, 'SIGSTOP');
    for (const one of [this.processId, ...children]) await untilStill(one);
  }

  async thaw(): Promise<void> {
    frozen.delete(this);
    for (const child of await this.children()) this.signal(child, 'SIGCONT');
    this.signal(this.processId, 'SIGCONT');
  }

  /** All its processes, at once, as in a crash. */
  async kill(): Promise<void> {
    frozen.delete(this);
    if (!this.alive) return;
    const exit = once(this.guard, 'exit');
    this.guard.stdin?.end();
    await exit;
  }

  private async children(): Promise<number[]> {
    const { processId } = this;
    const list = await readFile(`/proc/${processId}/task/${processId}/children`, 'utf8').catch(() => '');
    return list.split(' ').filter(Boolean).map(Number);
  }

  private signal(processId: number, signal: NodeJS.Signals): void {
    try {
      process.kill(processId, signal);
    } catch {
      // it ended meanwhile
    }
  }
}

/** On a busy machine some threads of a process go on for a while after the signal, and answer. */
async function untilStill(processId: number): Promise<void> {
  const folder = `/proc/${processId}/task`;
  const isMoving = async (): Promise<boolean> => {
    const tasks = await readdir(folder).catch(() => []);
    const stats = tasks.map((task) => readFile(`${folder}/${task}/stat`, 'utf8').catch(() => ''));
    return (await Promise.all(stats)).some((stat) => /\) [RSD] /.test(stat));
  };
  for (let looks = 0; looks < MOST_LOOKS && (await isMoving()); looks++) await sleep(1);
}

/** Runs the servers that refuse to run as root. Unlike `postgres` or `mysql`, it exists without their packages. */
export const UNPRIVILEGED = 'nobody';
const NOGROUP = 65_534;

/** Lets a server load its files from a checkout that only root can enter, such as one in root's home directory. */
const KEEP_FILE_ACCESS = [
  '--securebits=+no_setuid_fixup',
  '--inh-caps=+dac_override',
  '--ambient-caps=+dac_override',
];

/** Wraps a command so that it runs as `user` when this process is root. */
export function asUser(user: string, program: string, given: readonly string[]): [string, string[]] {
  if (process.getuid?.() !== 0 || user === 'root') return [program, [...given]];
  const identity = [`--reuid=${user}`, `--regid=${NOGROUP}`, '--clear-groups'];
  const canRead = spawnSync('setpriv', [...identity, 'test', '-r', import.meta.filename]).status === 0;
  return ['setpriv', [...identity, ...(canRead ? [] : KEEP_FILE_ACCESS), program, ...given]];
}
