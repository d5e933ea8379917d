/** The invariants of once-per-key calls and single flights. */
import type { Position, Unit } from './oracle.js';

/** One execution of the work. */
export interface Execution {
  state: 'running' | 'returned' | 'failed';
  readonly transactions: readonly Unit[];
}

export class OnceOracle {
  private readonly executions: Execution[] = [];
  private loads = 0;

  constructor(private readonly violations: Set<string>) {}

  /** The work may start only when all earlier executions have failed or were rolled back. */
  start({ units, inherited }: Position): Execution {
    if (this.executions.some((one) => one.state === 'running' || !isUndone(one)))
      this.violations.add('work is repeated');
    const transactions = [...units, ...inherited].filter(
      ({ kind, isOpen }) => kind === 'transaction' && isOpen,
    );
    const execution: Execution = { state: 'running', transactions };
    this.executions.push(execution);
    return execution;
  }

  /** A duplicate needs an execution that has committed, or that commits or rolls back together with the caller. */
  checkDuplicate({ units }: Position): void {
    const isDone = ({ state, transactions }: Execution): boolean =>
      state === 'returned' &&
      transactions.every((unit) => units.includes(unit) || (!unit.isOpen && !unit.isRolledBack));
    if (!this.executions.some(isDone)) this.violations.add('unfinished work is reported as done');
  }

  /** Call when the program has ended. */
  checkMarker(exists: boolean): void {
    if (exists === this.executions.every(isUndone))
      this.violations.add(exists ? 'work that is not done has a marker' : 'finished work has no marker');
  }

  async load(work: () => Promise<unknown>): Promise<void> {
    if (++this.loads > 1) this.violations.add('two loads overlap');
    await work().finally(() => this.loads--);
  }
}

function isUndone({ state, transactions }: Execution): boolean {
  return state === 'failed' || transactions.some(({ isRolledBack }) => isRolledBack);
}
