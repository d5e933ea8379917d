/** Learns whether the runs of a scheduled method lock different keys, which a key function does not reveal in advance. */
export class RunKeys {
  /** Whether the last two runs in this process had no key in common. */
  areDistinct = false;
  private readonly latest = new WeakMap<object, readonly string[]>();

  /** @param job the instance that has the method */
  onRun(job: object, keys: readonly string[]): void {
    this.areDistinct = this.latest.get(job)?.every((key) => !keys.includes(key)) ?? false;
    this.latest.set(job, keys);
  }
}
