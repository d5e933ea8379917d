import type { ReportedHold } from './report-formats.js';

/** Finds deadlocks by reduction: it removes every holder that can finish, and the cycles remain. */
export class WaitForGraph {
  /** The holders in a cycle, and those that wait for one. */
  readonly blocked: readonly ReportedHold[];
  private readonly byKey = new Map<string, ReportedHold[]>();

  /** @param staysBusy whether a key stays busy while that many of its holders, at least one, are blocked */
  constructor(holds: readonly ReportedHold[], staysBusy: (key: string, blocked: number) => boolean) {
    let blocked = holds.filter(({ waitsFor }) => waitsFor.length > 0);
    for (let count = Infinity; blocked.length < count;) {
      count = blocked.length;
      const groups = Map.groupBy(blocked, ({ key }) => key);
      this.byKey = new Map([...groups].filter(([key, { length }]) => staysBusy(key, length)));
      blocked = blocked.filter(({ waitsFor }) => waitsFor.some(({ key }) => this.byKey.has(key)));
    }
    this.blocked = blocked;
  }

  /** Returns a shortest cycle that starts with a holder of the key. */
  cycleThrough(start: string): ReportedHold[] | undefined {
    const paths = new Map<string, readonly ReportedHold[]>([[start, []]]);
    // A map iterates over later entries too, which makes this a breadth-first search.
    for (const [held, path] of paths) {
      for (const hold of this.byKey.get(held) ?? []) {
        if (hold.waitsFor.some(({ key }) => key === start)) return [...path, hold];
        for (const { key } of hold.waitsFor) if (!paths.has(key)) paths.set(key, [...path, hold]);
      }
    }
    return undefined;
  }

  /** Returns a cycle for each key that is in one, without repeating any. */
  cycles(): ReportedHold[][] {
    const covered = new Set<string>();
    return [...this.byKey.keys()].sort().flatMap((key) => {
      const cycle = covered.has(key) ? undefined : this.cycleThrough(key);
      for (const hold of cycle ?? []) covered.add(hold.key);
      return cycle ? [cycle] : [];
    });
  }
}
