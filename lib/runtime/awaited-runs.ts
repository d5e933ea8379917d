/**
 * The job runs that go on after the drain, because Nest's scheduler delays the shutdown for them.
 *
 * Their leases and records must stay open for as long as they run. No shutdown hook of this package may wait for them,
 * though, because such a run may end only once a later hook of the application has run. The steps that release the
 * leases and close the records are therefore deferred, and run in the background.
 */
export class AwaitedRuns {
  /** The end of each run, with the lock of its election or shard group. */
  private readonly runs = new Map<Promise<void>, string | undefined>();

  /** @param closers awaited before the lock service stops */
  constructor(private readonly closers: Set<() => Promise<void>>) {}

  /**
   * Registers a run, and returns the function to call when it has ended.
   *
   * @param interrupt ends the run if the lock service stops first
   */
  add(groupKey: string | undefined, interrupt: () => void): () => void {
    const { promise: ended, resolve: resolveEnd } = Promise.withResolvers<void>();
    const closer = async (): Promise<void> => interrupt();
    this.runs.set(ended, groupKey);
    this.closers.add(closer);
    return () => {
      this.runs.delete(ended);
      this.closers.delete(closer);
      resolveEnd();
    };
  }

  /** Whether a run of this group, or without `groupKey` any run, is still in progress. */
  has(groupKey?: string): boolean {
    return this.endsOf(groupKey).length > 0;
  }

  /**
   * Runs and awaits the step if no run is in progress. Otherwise it resolves at once, and the step runs in the
   * background when the runs have ended.
   *
   * @param step must be bounded, and must not reject
   * @param groupKey default: all runs
   */
  runAfter(step: () => Promise<void>, groupKey?: string): Promise<void> {
    const ends = this.endsOf(groupKey);
    if (ends.length === 0) return step();
    const deferred = Promise.all(ends).then(step);
    this.closers.add(() => deferred);
    return Promise.resolve();
  }

  private endsOf(groupKey: string | undefined): Promise<void>[] {
    return [...this.runs].filter(([, key]) => key === (groupKey ?? key)).map(([ended]) => ended);
  }
}
