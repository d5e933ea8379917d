import {
  spawn,
  type ChildProcessWithoutNullStreams,
  type SpawnOptionsWithoutStdio,
} from 'node:child_process';
import { once } from 'node:events';
import { until } from '../support/until.js';

/** A program whose input stays open, and whose output a test can wait for. */
export class ShellProcess implements AsyncDisposable {
  output = '';
  notes = '';
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves when the program has ended, and so has every child that shares its output. */
  readonly exitCode: Promise<number | null>;
  private isClosed = false;

  constructor([file = '', ...args]: readonly string[], options: SpawnOptionsWithoutStdio = {}) {
    this.child = spawn(file, args, { ...options, env: { ...process.env, ...options.env } });
    this.child.stdin.on('error', () => undefined);
    this.child.stdout.on('data', (bytes: Buffer) => (this.output += String(bytes)));
    this.child.stderr.on('data', (bytes: Buffer) => (this.notes += String(bytes)));
    this.exitCode = once(this.child, 'close').then(() => {
      this.isClosed = true;
      return this.child.exitCode;
    });
  }

  async prints(text: string): Promise<void> {
    const isPrinted = (): boolean => (this.output + this.notes).includes(text);
    await until(() => isPrinted() || this.isClosed, `it prints ${text}`);
    if (!isPrinted()) throw new Error(`It ended without printing ${text}:\n${this.output}${this.notes}`);
  }

  type(text: string): void {
    this.child.stdin.write(text);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.child.stdin.end();
    this.child.kill('SIGKILL');
    await this.exitCode;
  }
}
