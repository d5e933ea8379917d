import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';

const CHILD = 'test/latches/support/latch-child';

/** Starts `latch-child.ts` processes and ends them on disposal. */
export class LatchProcesses implements AsyncDisposable {
  private readonly all: LatchProcess[] = [];

  /** @param args kind and target of the backend, and the prefix */
  constructor(
    private readonly library: CompiledLibrary,
    private readonly args: readonly string[],
  ) {}

  static compile(): Promise<CompiledLibrary> {
    return CompiledLibrary.make(CHILD);
  }

  start(...task: readonly string[]): LatchProcess {
    const child = spawn(process.execPath, [this.library.pathOf(CHILD), ...this.args, ...task], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const started = new LatchProcess(child);
    this.all.push(started);
    return started;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((child) => child.kill()));
  }
}

export class LatchProcess {
  private readonly lines: string[] = [];
  private readonly exit: Promise<unknown>;
  private readonly first: Promise<unknown>;

  constructor(private readonly child: ChildProcess) {
    this.exit = once(child, 'exit');
    const lines = createInterface(child.stdout as NodeJS.ReadableStream);
    this.first = once(lines, 'line');
    lines.on('line', (line) => this.lines.push(line));
  }

  /** Waits for its first output. */
  async line(): Promise<void> {
    await this.first;
  }

  /** Waits for it to exit and returns its output. */
  async end(): Promise<readonly string[]> {
    await this.exit;
    if (this.child.exitCode !== 0) throw new Error(`It ended with ${this.child.exitCode}.`);
    return this.lines;
  }

  /** Pauses the process. */
  freeze(): void {
    this.child.kill('SIGSTOP');
  }

  thaw(): void {
    this.child.kill('SIGCONT');
  }

  async kill(): Promise<void> {
    if (this.child.exitCode === null && this.child.signalCode === null) this.child.kill('SIGKILL');
    await this.exit;
  }
}
