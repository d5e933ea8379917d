import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { Cleanup } from './run-sample.js';

const SHUTDOWN_TIMEOUT_MS = 2_500;

/** IPC message from a replica: `ready` once at startup, and `event` at any time. */
export type Message<T, Event = never> = { readonly ready: T } | { readonly event: Event };

/**
 * Returns a function that starts one replica as a child process.
 *
 * @param file the entry point, which receives its configuration over IPC because it may contain a password
 */
export function replicaProcesses<ReplicaConfig extends { readonly name: string }, Event = never>(
  file: string,
  cleanup: Cleanup,
) {
  const children: ChildProcess[] = [];
  cleanup.add(() => Promise.all(children.map(stopProcess)));

  return async <T>(config: ReplicaConfig, onEvent?: (event: Event) => void) => {
    const child = fork(file, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    children.push(child);
    child.send(config);
    const ready = await new Promise<T>((resolve, reject) => {
      child.on('message', (message: Message<T, Event>) => {
        if ('ready' in message) resolve(message.ready);
        else onEvent?.(message.event);
      });
      child.once('error', reject);
      child.once('exit', (code) => reject(new Error(`${config.name} did not start: exit code ${code}.`)));
    });
    return { child, ready };
  };
}

/** Closes the IPC channel to trigger a graceful shutdown, and kills the process if that times out. */
async function stopProcess(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  if (child.connected) child.disconnect();
  const timer = setTimeout(() => child.kill('SIGKILL'), SHUTDOWN_TIMEOUT_MS);
  await exited;
  clearTimeout(timer);
}
