import { spawn, type ChildProcess, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';

export const ROOT = join(import.meta.dirname, '../../..');

/** Starts Node.js in the repository root, without the flags of Jest. */
export function spawnNode(args: readonly string[]): ChildProcessByStdio<Writable, Readable, null> {
  const env = { ...process.env, NODE_OPTIONS: '' };
  return spawn(process.execPath, args, { cwd: ROOT, env, stdio: ['pipe', 'pipe', 'inherit'] });
}

/** The base of the child processes that tests control. Disposal kills the process. */
export class TestProcess implements AsyncDisposable {
  protected readonly exit: Promise<unknown>;

  constructor(readonly child: ChildProcess) {
    this.exit = once(child, 'exit');
  }

  get alive(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** Calls the listener with each line that the process prints. */
  onLine(listener: (line: string) => void): void {
    if (this.child.stdout) createInterface(this.child.stdout).on('line', listener);
  }

  /** Pauses the process. */
  freeze(): void {
    this.child.kill('SIGSTOP');
  }

  thaw(): void {
    this.child.kill('SIGCONT');
  }

  /** Ends the process without a graceful shutdown, as in a crash. */
  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.exit;
  }

  /** Closes the input, which the test programs answer with a graceful shutdown. Resolves with the exit code. */
  async stop(): Promise<number | null> {
    if (this.alive) this.child.stdin?.end();
    await this.exit;
    return this.child.exitCode;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }
}
