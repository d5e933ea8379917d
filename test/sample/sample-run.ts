import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { chmod, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const root = join(import.meta.dirname, '../..');

export interface Run {
  readonly code: number | null;
  readonly output: string;
}

interface StartedRun {
  readonly outputSoFar: () => string;
  readonly run: Promise<Run>;
  readonly firstOutput: Promise<void>;
  readonly interrupt: () => void;
}

/** Only the samples get the other platform, because the compiler loads a native module for the real one. */
const PRETEND_WINDOWS = `const { platform } = process;
const get = () => (new Error().stack.split('\\n')[2].includes('/sample/') ? 'win32' : platform);
Object.defineProperty(process, 'platform', { get });`;

/** Runs samples as a user would and detects leaked processes and files. */
export class SampleRuns implements AsyncDisposable {
  /** @param scratch the TMPDIR of every process in a run, which also identifies those processes */
  private constructor(private readonly scratch: string) {}

  static async open(): Promise<SampleRuns> {
    const scratch = await mkdtemp(join(tmpdir(), 'interlock-sample-'));
    // Database servers run as a different user.
    await chmod(scratch, 0o777);
    return new SampleRuns(scratch);
  }

  /** `npm start -- <args>` */
  start(...args: string[]): StartedRun {
    return this.startWith('', args);
  }

  /** Like `start`, but the sample reads `win32` in `process.platform`. */
  startAsOnWindows(...args: string[]): StartedRun {
    return this.startWith(`--import=data:text/javascript,${encodeURIComponent(PRETEND_WINDOWS)}`, args);
  }

  private startWith(nodeOptions: string, args: readonly string[]): StartedRun {
    const child = spawn(process.execPath, ['scripts/start.mjs', ...args], {
      cwd: root,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, NODE_OPTIONS: nodeOptions, TMPDIR: this.scratch },
    });
    const closed = once(child, 'close');
    const output = Promise.all([text(child.stdout), text(child.stderr)]);
    const run = closed.then(async () => ({ code: child.exitCode, output: (await output).join('') }));
    const firstOutput = once(child.stdout, 'data').then(() => undefined);
    let printed = '';
    child.stdout.on('data', (chunk) => (printed += String(chunk)));
    return { run, firstOutput, outputSoFar: () => printed, interrupt: () => child.kill('SIGINT') };
  }

  /** Resolves when a server of a run has begun to write its files. */
  async serverStarting(): Promise<void> {
    while ((await readdir(this.scratch)).length === 0) await sleep(5);
  }

  /** Lists the processes and files that remain shortly after a run. */
  async leftovers(): Promise<string[]> {
    let found: string[] = [];
    for (let tries = 0; tries < 200; tries++) {
      found = [...(await this.processes()), ...(await readdir(this.scratch))];
      if (found.length === 0) break;
      await sleep(50);
    }
    return found;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return rm(this.scratch, { recursive: true, force: true });
  }

  private async processes(): Promise<string[]> {
    const ids = (await readdir('/proc').catch(() => [])).filter((name) => /^\d+$/.test(name));
    const commands = ids.map(async (id) => {
      const environment = await readFile(`/proc/${id}/environ`, 'utf8').catch(() => '');
      return environment.includes(this.scratch)
        ? readFile(`/proc/${id}/cmdline`, 'utf8').catch(() => '')
        : '';
    });
    return (await Promise.all(commands)).filter((command) => command !== '');
  }
}

/** Matches the output line that sample/README.md documents for a sample, with any numbers. */
export function documentedLine(folder: string): RegExp {
  const table = readFileSync(join(root, 'sample/README.md'), 'utf8').split('\n');
  const row = table.find((line) => line.includes(`[${folder}]`)) ?? '';
  const [, line = `no line of ${folder}`] = /`([^`]+)` +\|$/.exec(row) ?? [];
  return new RegExp(`^ *${line.replaceAll(/\d+/g, '\\d+')}`, 'm');
}

/** Returns the capture groups of every match, as numbers. */
export function numbersOf(output: string, pattern: RegExp): number[] {
  return [...output.matchAll(pattern)].flatMap(([, ...groups]) => groups.map(Number));
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
