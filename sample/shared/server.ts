import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { asUser } from '../../test/support/processes/guarded-process.js';
import type { Cleanup } from './run-sample.js';

/**
 * Wraps the commands in a shell script that waits for stdin to close, which happens however this process exits.
 * The script then signals its process group to stop the server and removes the data directory. It repeats the
 * signal because a server that is still starting may miss it.
 */
const guarded = (commands: string): string => `
exec 2>&1
trap '' INT
folder=$(mktemp -d) && cd "$folder" || exit 1
{ ${commands}; } &
exec >/dev/null 2>&1
cat
while kill -0 $! 2>/dev/null; do kill -INT 0; sleep 0.1; done
cd / && rm -rf "$folder"`;

export interface ServerPlan {
  /** Display name for error messages. */
  readonly name: string;
  /** Run in order in a temporary directory. The last command is the server. */
  readonly commands: readonly (readonly string[])[];
  /** User to switch to when this process is root, for servers that refuse to run as root. */
  readonly user?: string;
  /** Readiness check. Rejects until the server responds. */
  readonly ping: () => Promise<unknown>;
}

/** Starts a server and registers a cleanup step that stops it and removes its data. */
export async function startServer({ name, commands, user, ping }: ServerPlan, cleanup: Cleanup) {
  const shell = ['-c', guarded(commands.map((words) => words.map(quoted).join(' ')).join(' && '))];
  const [program, args] = user === undefined ? ['sh', shell] : asUser(user, 'sh', shell);
  // Detached, or Ctrl-C would stop the server before the locks are released.
  const guard = spawn(program, args, {
    // The server's user may not have access to the current directory.
    cwd: '/',
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
  });
  const exit = once(guard, 'exit');
  cleanup.add(() => {
    guard.stdin.end();
    return exit;
  });
  const ended = text(guard.stdout).then((log) => {
    throw new Error(`${name} did not start:\n${log.trim()}`);
  });
  await Promise.race([untilUp(ping), ended, exit.then(() => ended)]);
}

async function untilUp(ping: () => Promise<unknown>): Promise<void> {
  const responds = (): Promise<boolean> =>
    ping().then(
      () => true,
      () => false,
    );
  while (!(await responds())) await sleep(20);
}

function quoted(word: string): string {
  return `'${word.replaceAll("'", `'\\''`)}'`;
}

export function withoutPassword(url: string): string {
  return url.replace(/\/\/[^/]*@/, '//');
}
