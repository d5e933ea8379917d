import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdir, readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { LINUX_ADVICE } from '../../../scripts/servers/programs.mjs';
import { frozen } from './frozen.js';
import { countServer } from '../servers/running-servers.js';

/**
 * Starts the program, prints its pid and waits for stdin to close, which happens however this process exits. Then kills
 * the program and its children, even paused ones. It ignores signals to the whole process group, such as Ctrl+C.
 */
const GUARD = `"$0" "$@" >server.log 2>&1 & trap '' INT TERM HUP; echo $!; cat >/dev/null
kill -9 $! $(ps -o pid= --ppid $!) 2>/dev/null; wait`;

const MAX_POLLS = 2_000;

/** A child process tree that never outlives this process. It needs `/proc` and the `ps` of Linux. */
export class GuardedProcess {
  private constructor(
    private readonly guard: ChildProcess,
    readonly processId: number,
  ) {}

  /** @param folder the working directory, which receives `server.log` */
  static async start(folder: string, program: string, args: readonly string[]): Promise<GuardedProcess> {
    if (process.platform !== 'linux') throw new Error(LINUX_ADVICE);
    const guard = spawn('sh', ['-c', GUARD, program, ...args], {
      cwd: folder,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    // A scenario that has timed out may restart a server whose folder is gone. Nothing else handles that error.
    await once(guard, 'spawn');
    countServer(guard);
    const [line] = (await once(createInterface(guard.stdout), 'line')) as [string];
    return new GuardedProcess(guard, Number(line));
  }

  get alive(): boolean {
    return this.guard.exitCode === null && this.guard.signalCode === null;
  }

  /** Pauses all its processes with SIGSTOP, leaving connections open. Resolves once they have stopped. */
  async freeze(): Promise<void> {
    frozen.add(this);
    // The parent first, so that it forks no more children.
    this.signal(this.processId, 'SIGSTOP');
    const children = await this.children();
    for (const child of children) this.signal(child, 'SIGSTOP');
    for (const one of [this.processId, ...children]) await untilStopped(one);
  }

  async thaw(): Promise<void> {
    frozen.delete(this);
    for (const child of await this.children()) this.signal(child, 'SIGCONT');
    this.signal(this.processId, 'SIGCONT');
  }

  /** Sends SIGQUIT, also if it is paused, and gives it a few seconds to exit. */
  async quit(): Promise<void> {
    await this.thaw();
    this.signal(this.processId, 'SIGQUIT');
    await untilStopped(this.processId);
  }

  /** Kills all its processes immediately, as in a crash. */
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
      // It has already exited.
    }
  }
}

/** On a busy machine, some threads keep running and responding for a while after SIGSTOP. */
async function untilStopped(processId: number): Promise<void> {
  const folder = `/proc/${processId}/task`;
  const isMoving = async (): Promise<boolean> => {
    const tasks = await readdir(folder).catch(() => []);
    const stats = tasks.map((task) => readFile(`${folder}/${task}/stat`, 'utf8').catch(() => ''));
    return (await Promise.all(stats)).some((stat) => /\) [RSD] /.test(stat));
  };
  for (let polls = 0; polls < MAX_POLLS && (await isMoving()); polls++) await sleep(1);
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
export function asUser(user: string, program: string, args: readonly string[]): [string, string[]] {
  if (process.getuid?.() !== 0 || user === 'root') return [program, [...args]];
  const identity = [`--reuid=${user}`, `--regid=${NOGROUP}`, '--clear-groups'];
  const canRead = spawnSync('setpriv', [...identity, 'test', '-r', import.meta.filename]).status === 0;
  return ['setpriv', [...identity, ...(canRead ? [] : KEEP_FILE_ACCESS), program, ...args]];
}
