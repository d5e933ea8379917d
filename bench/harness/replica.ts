import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { spread } from './cores.js';
import type { Tasks } from '../tasks/index.js';

export interface TaskRequest {
  readonly task: keyof Tasks;
  readonly terms: unknown;
}

export type TaskResponse = { readonly answer: unknown } | { readonly failure: string };

/** The timeout of a task, which is what a library that hangs adds to a scenario. */
const LIMIT_MS = 45_000;

/** One library would flood the output with this warning. */
const QUIETER = '--disable-warning=MaxListenersExceededWarning';

/**
 * A worker idles while others are measured. V8 would start a full collection then, and still be running it on the
 * server's core when the next sample begins.
 */
const AWAKE = '--no-memory-reducer';

function startWorker(url: string): ChildProcess {
  const worker = fileURLToPath(new URL('./replica-worker.ts', import.meta.url));
  const execArgv = [...process.execArgv, QUIETER, AWAKE];
  // A worker's log goes to standard error, because standard output is for the report.
  return fork(worker, [url], { execArgv, stdio: ['ignore', 2, 2, 'ipc'] });
}

/** A worker process that represents an application instance. Runs one task at a time. */
export class Replica {
  private readonly child: ChildProcess;

  /** @param apart keeps it off the server's core */
  constructor(url: string, apart = false) {
    this.child = startWorker(url);
    if (this.child.pid !== undefined && !apart) spread(this.child.pid);
  }

  async run<Name extends keyof Tasks>(
    task: Name,
    terms: Parameters<Tasks[Name]>[0],
  ): Promise<Awaited<ReturnType<Tasks[Name]>>> {
    const response = await this.send({ task, terms });
    if ('failure' in response)
      throw new Error(`A process of the bench failed in "${task}": ${response.failure}`);
    return response.answer as Awaited<ReturnType<Tasks[Name]>>;
  }

  async kill(): Promise<void> {
    const { child } = this;
    if (this.hasEnded) return;
    const ended = once(child, 'exit');
    child.kill('SIGKILL');
    await ended;
  }

  private get hasEnded(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  private send(order: TaskRequest): Promise<TaskResponse> {
    const { child } = this;
    return new Promise((resolve) => {
      const settle = (response: TaskResponse): void => {
        clearTimeout(timer);
        child.off('exit', ended).off('message', settle);
        resolve(response);
      };
      const ended = (): void => settle({ failure: 'it ended' });
      const timer = setTimeout(() => settle({ failure: `no answer within ${LIMIT_MS} ms` }), LIMIT_MS);
      child.once('exit', ended).once('message', settle);
      if (this.hasEnded) ended();
      else child.send(order);
    });
  }
}
