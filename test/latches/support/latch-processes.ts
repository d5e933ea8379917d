import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { spawnNode, TestProcess } from '../../support/processes/test-process.js';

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
    const started = new LatchProcess(spawnNode([this.library.pathOf(CHILD), ...this.args, ...task]));
    this.all.push(started);
    return started;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((child) => child.kill()));
  }
}

export class LatchProcess extends TestProcess {
  private readonly lines: string[] = [];
  private readonly first = new Promise<void>((resolve) => {
    this.onLine((line) => {
      this.lines.push(line);
      resolve();
    });
  });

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
}
