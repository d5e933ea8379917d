import type { Shutdown } from './shutdown.js';

/**
 * The job runs that go on after the drain, because Nest's scheduler delays the shutdown for them.
 *
 * Their leases and records must last as long as they do. No hook may wait for them, though: such a run may end only
 * through a later hook of the application. The steps that follow them therefore run in the background.
 */
export class AwaitedRuns {
  /** The end of each run, with the lock of its election or shard group. */
  private readonly runs = new Map<Promise<void>, string | undefined>();

  /** @param closers awaited before the lock service stops */
  constructor(private readonly closers: Set<() => Promise<void>>) {}

  /**
   * Returns the function to call when the run has ended.
   *
   * @param interrupt ends the run if the lock service stops first
   */
  add(groupKey: string | undefined, interrupt: () => void): () => void {
    let resolveEnd!: () => void;
    const ended = new Promise<void>((resolve) => {
      resolveEnd = resolve;
    });
    const closer = async (): Promise<void> => interrupt();
    this.runs.set(ended, groupKey);
    this.closers.add(closer);
    return () => {
      this.runs.delete(ended);
      this.closers.delete(closer);
      resolveEnd();
    };
  }

  /** @param groupKey default: any run */
  has(groupKey?: string): boolean {
    return this.endsOf(groupKey).length > 0;
  }

  /**
   * Awaits a step, or defers it until the runs have ended.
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

/** Kept beside the shutdown, because the lock service may belong to an older release. */
const byShutdown = new WeakMap<Shutdown, AwaitedRuns>();

export function awaitedRunsOf(shutdown: Shutdown): AwaitedRuns {
  const runs = byShutdown.get(shutdown) ?? new AwaitedRuns(shutdown.closers);
  byShutdown.set(shutdown, runs);
  return runs;
}
