/**
 * Runs tasks concurrently, ahead of a test runner that requests their results in order. Requesting a result again, as a
 * runner does to retry a test, reruns the task.
 */
export class LookaheadRunner {
  private readonly started = new Map<number, Promise<void>>();
  private readonly requested = new Set<number>();

  constructor(
    private readonly tasks: readonly (() => Promise<void>)[],
    private readonly concurrency: number,
  ) {}

  /** The result of one task. Earlier tasks have finished or were never requested. */
  result(nth: number): Promise<void> {
    if (this.requested.has(nth)) this.started.delete(nth);
    this.requested.add(nth);
    const end = Math.min(nth + this.concurrency, this.tasks.length);
    for (let at = nth; at < end; at++) void this.begin(at);
    return this.begin(nth);
  }

  private begin(nth: number): Promise<void> {
    let result = this.started.get(nth);
    if (!result) {
      result = this.tasks[nth]?.() ?? Promise.resolve();
      // The rejection is reported when the result is requested.
      result.catch(() => undefined);
      this.started.set(nth, result);
    }
    return result;
  }
}
