/** A Node.js process whose instructions Valgrind's Callgrind counts. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from '../../scripts/run.mjs';

/** V8 runs these rarely and at length, so they would decide the count of whichever sample they fall into. */
const UNCOUNTED = [
  'v8::internal::Heap::CollectGarbage(*GCCallbackFlags)',
  'v8::internal::MainAllocator::AllocateRawSlowUnaligned(*)',
  'v8::internal::Compiler::CompileOptimized*',
];

/** Without background threads and random seeds, two runs optimize the same code. */
const REPEATABLE = ['--single-threaded', '--no-memory-reducer', '--hash-seed=1', '--random-seed=1'];

export class CountedProcess implements AsyncDisposable {
  private readonly child: ChildProcess;
  private readonly ended: Promise<undefined>;
  private dumps = 0;

  private constructor(
    private readonly folder: string,
    node: string,
    args: readonly string[],
  ) {
    const options = [
      '--quiet',
      '--tool=callgrind',
      '--instr-atstart=no',
      `--callgrind-out-file=${join(folder, 'dump')}`,
      ...UNCOUNTED.map((name) => `--toggle-collect=${name}`),
      // This must follow `--toggle-collect`, which otherwise counts only inside those functions.
      '--collect-atstart=yes',
    ];
    this.child = spawn('valgrind', [...options, node, ...REPEATABLE, ...args], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    this.ended = once(this.child, 'exit').then(() => undefined);
  }

  /** The process starts without instrumentation, which is about ten times as fast. */
  static async start(node: string, args: readonly string[]): Promise<CountedProcess> {
    return new CountedProcess(await mkdtemp(join(tmpdir(), 'interlock-instructions-')), node, args);
  }

  async nextMessage(): Promise<unknown> {
    const received = await Promise.race([once(this.child, 'message'), this.ended]);
    if (!received) throw new Error('The counted process has ended. See its output above.');
    return received[0];
  }

  async startCounting(): Promise<void> {
    await this.control('--instr=on');
  }

  /** The instructions since the previous call. */
  async takeCount(): Promise<number> {
    await this.control('--dump');
    const file = join(this.folder, `dump.${++this.dumps}`);
    const total = /^totals: (\d+)/m.exec(await readFile(file, 'utf8'))?.[1];
    if (total === undefined) throw new Error(`Callgrind has written no total to ${file}.`);
    return Number(total);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // Valgrind removes its pipes from the temporary folder only if the process is not killed with SIGKILL.
    this.child.kill();
    await this.ended;
    await rm(this.folder, { recursive: true, force: true });
  }

  private control(command: string): Promise<string> {
    return run('callgrind_control', [command, String(this.child.pid)]);
  }
}
