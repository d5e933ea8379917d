/**
 * Runs asynchronous tasks one at a time. When idle it starts a task synchronously, so its requests are sent in the same
 * tick.
 */
export class SerialExecutor {
  private last: Promise<unknown> | undefined;
  private unsettled = 0;

  get isBusy(): boolean {
    return this.last !== undefined;
  }

  /** Whether a task is waiting for the running one. */
  get hasQueued(): boolean {
    return this.unsettled > 1;
  }

  run<T>(task: () => Promise<T>): Promise<T> {
    this.unsettled++;
    const result = this.last ? this.last.then(task) : task();
    const settled: Promise<unknown> = result.then(
      () => this.finish(settled),
      () => this.finish(settled),
    );
    this.last = settled;
    return result;
  }

  private finish(own: Promise<unknown>): void {
    this.unsettled--;
    if (this.last === own) this.last = undefined;
  }
}
