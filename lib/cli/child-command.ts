import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessage, show } from '../common/errors/errors.js';
import type { CommandIo, Terminal } from './command-io.js';
import { runningGroupsOf, signalGroup } from './process-groups.js';

const HAS_SESSIONS = process.platform !== 'win32';
export const KILL_AFTER_MS = 5_000;
const POLL_MS = 100;
const POLLS_BEFORE_NOTE = 10;
/** The exit codes of a shell. */
const NOT_EXECUTABLE = 126;
const NOT_FOUND = 127;
const SIGNAL_BASE = 128;
/** On Windows, npm installs each tool as a `.cmd` file, which only a shell can start. */
const SHELL_ADVICE =
  process.platform === 'win32'
    ? 'for shell syntax, a .cmd file or a tool from npm, use cmd /c'
    : 'for shell syntax, use sh -c';

/**
 * The user's command that `lock` runs, with its children.
 *
 * It leads a session, which is the only way in Node.js to give it a process group. A signal then reaches even the
 * children whose parent has ended, and Ctrl+C arrives once, instead of from both the terminal and this process. The
 * command can use a terminal through its standard streams, but cannot open `/dev/tty`.
 */
export class ChildCommand {
  private child: ChildProcess | undefined;
  private isStopping = false;
  private hasForwardedSigint = false;
  private fatalSignal: NodeJS.Signals | null = null;
  private killTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly argv: readonly string[],
    private readonly io: CommandIo,
  ) {}

  /** Whether the command has died of a SIGINT that this process received. */
  get wasInterrupted(): boolean {
    return this.hasForwardedSigint && this.fatalSignal === 'SIGINT';
  }

  /** Starts the command synchronously, and resolves with its exit code. After `stop`, it also awaits the children. */
  async run(env: Terminal['environment']): Promise<number> {
    const [file = '', ...args] = this.argv;
    try {
      const child = spawn(file, args, { env, stdio: 'inherit', detached: HAS_SESSIONS });
      this.child = child;
      await once(child, 'exit');
      this.fatalSignal = child.signalCode;
      if (this.isStopping) await this.awaitChildren();
      return child.signalCode ? SIGNAL_BASE + constants.signals[child.signalCode] : (child.exitCode ?? 1);
    } catch (error) {
      const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
      const reason = isMissing
        ? 'it was not found. Check the path'
        : `${errorMessage(error)}. Check that it is an executable file`;
      this.io.note(`Could not run ${show(file)}: ${reason}; ${SHELL_ADVICE}.`);
      return isMissing ? NOT_FOUND : NOT_EXECUTABLE;
    } finally {
      this.child = undefined;
      clearTimeout(this.killTimer);
    }
  }

  /** Signals the command and its children, if they are running. */
  send(signal: NodeJS.Signals): void {
    for (const group of this.runningGroups()) {
      if (signalGroup(group, signal) === 'denied')
        this.io.note(`Not permitted to send ${signal} to process group ${group}; stop it as its own user.`);
    }
  }

  /** Sends a signal that asks them to end. */
  stop(signal: NodeJS.Signals): void {
    this.isStopping = true;
    this.hasForwardedSigint ||= signal === 'SIGINT';
    if (HAS_SESSIONS) this.send(signal);
    // On Windows, the console has sent Ctrl+C to the command too, and `kill` would cut its cleanup short.
    else if (signal !== 'SIGINT') this.child?.kill();
  }

  /** Sends SIGTERM, and later SIGKILL. Further calls have no effect. */
  terminate(): void {
    if (!this.child || this.killTimer) return;
    this.stop('SIGTERM');
    this.killTimer = setTimeout(() => {
      this.stop('SIGKILL');
      this.io.note(
        `Sent SIGKILL, because the command had not ended ${KILL_AFTER_MS / 1_000} s after SIGTERM.`,
      );
    }, KILL_AFTER_MS);
  }

  private async awaitChildren(): Promise<void> {
    for (let polls = 0; ; polls++) {
      const groups = this.runningGroups();
      if (groups.length === 0) return;
      if (polls === POLLS_BEFORE_NOTE)
        this.io.note(
          `The command has ended; waiting for its children in process group ${groups.join(', ')}.`,
        );
      await sleep(POLL_MS);
    }
  }

  private runningGroups(): number[] {
    return HAS_SESSIONS && this.child?.pid !== undefined ? runningGroupsOf(this.child.pid) : [];
  }
}
