/** Steps that must not overlap. One that finds nobody before it begins at once, so that what it sends leaves in this turn. */
export class StepTurns {
  private last: Promise<unknown> | undefined;
  private unsettled = 0;

  get isTaken(): boolean {
    return this.last !== undefined;
  }

  /** Whether another step waits behind the running one. */
  get hasQueued(): boolean {
    return this.unsettled > 1;
  }

  take<T>(step: () => Promise<T>): Promise<T> {
    this.unsettled++;
    const result = this.last ? this.last.then(step) : step();
    const settled: Promise<unknown> = result.then(
      () => this.leave(settled),
      () => this.leave(settled),
    );
    this.last = settled;
    return result;
  }

  private leave(own: Promise<unknown>): void {
    this.unsettled--;
    if (this.last === own) this.last = undefined;
  }
}
