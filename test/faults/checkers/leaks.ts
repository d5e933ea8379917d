/** A resource that must return to its baseline: keys, nodes, rows, sessions, sockets, timers, listeners. */
export interface Countable {
  /** In the plural: "timers". */
  readonly what: string;
  /** The current count, or the names of the items. */
  count(): Promise<number | readonly string[]> | number | readonly string[];
}

/** Records baseline resource counts and reports increases. */
export class LeakChecker {
  private constructor(private readonly baseline: ReadonlyMap<Countable, number>) {}

  static async at(countables: readonly Countable[]): Promise<LeakChecker> {
    const baseline = new Map<Countable, number>();
    for (const countable of countables) baseline.set(countable, sizeOf(await countable.count()));
    return new LeakChecker(baseline);
  }

  /** Describes each resource that exceeds its baseline. */
  async leaks(): Promise<string[]> {
    const leaks: string[] = [];
    for (const [countable, before] of this.baseline) {
      const now = await countable.count();
      if (sizeOf(now) <= before) continue;
      const which = typeof now === 'number' ? '' : `: ${now.slice(0, 10).join(', ')}`;
      leaks.push(`${sizeOf(now)} ${countable.what} instead of ${before}${which}`);
    }
    return leaks;
  }
}

function sizeOf(count: number | readonly string[]): number {
  return typeof count === 'number' ? count : count.length;
}
