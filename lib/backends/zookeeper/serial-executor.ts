/** Steps that must not overlap. One that finds nobody before it begins at once, so that what it sends leaves in this turn. */
export class SerialExecutor {
  private last: Promise<unknown> | undefined;
  private unsettled = 0;

  get isBusy(): boolean {
    return this.last !== undefined;
  }

  /** Whether another step waits behind the running one. */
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
