/** The invariants of lock sharing, checked from what a program's own code can observe. */

/** A transaction or a scope. Its writes stay uncommitted until it ends. */
export interface Unit {
  readonly kind: 'transaction' | 'scope';
  isOpen: boolean;
  /** Set as soon as it is bound to roll back. */
  isRolledBack?: boolean;
  /** Runs a statement in a manual transaction. */
  readonly query?: () => void;
}

/** The position of a step in its program. */
export interface Position {
  /** The locked calls around it. */
  readonly calls: readonly object[];
  /** The transactions and scopes around it, outermost first. */
  readonly units: readonly Unit[];
  /** The transactions of the code that it is detached from. Its statements still run in them. */
  readonly inherited: readonly Unit[];
}

export const TOP_LEVEL: Position = { calls: [], units: [], inherited: [] };

interface Write {
  readonly key: string;
  readonly unit: Unit;
  readonly isDetached: boolean;
}

export class Oracle {
  readonly violations = new Set<string>();
  private readonly running = new Map<object, readonly string[]>();
  private readonly writes: Write[] = [];

  /**
   * Checks that a call may enter, and records its writes.
   *
   * @param writesTo the units that must end before an unrelated call enters
   */
  enter(call: object, keys: readonly string[], position: Position, writesTo: readonly Unit[]): void {
    for (const [other, held] of this.running)
      if (!position.calls.includes(other) && keys.some((key) => held.includes(key)))
        this.violations.add('two bodies overlap');
    for (const { key, unit, isDetached } of this.writes) {
      const isOwn = position.units.includes(unit) || (isDetached && position.inherited.includes(unit));
      if (unit.isOpen && keys.includes(key) && !isOwn)
        this.violations.add(`a call enters before the previous holder's ${unit.kind} has ended`);
    }
    this.running.set(call, keys);
    for (const unit of writesTo)
      for (const key of keys) this.writes.push({ key, unit, isDetached: position.inherited.includes(unit) });
  }

  leave(call: object): void {
    this.running.delete(call);
  }
}
