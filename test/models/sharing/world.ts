import { setImmediate as nextTurn } from 'node:timers/promises';
import type { LockService } from '../../../lib/locks/lock.service.js';
import { OnceOracle } from './once-oracle.js';
import { Oracle } from './oracle.js';

/** The failure that programs plan. */
export class PlannedError extends Error {}

/** A program that has done nothing for this many turns of the event loop can only be waiting for itself. */
const IDLE_TURNS = 20;

/** The state of one running program. Time is turns of the event loop, so a seed always runs the same way. */
export class World {
  readonly oracle = new Oracle();
  readonly once = new OnceOracle(this.oracle.violations);
  private readonly databases: object[] = [];
  private tasks = 0;
  private progress = 0;

  /** @param other the lock service of another process */
  constructor(
    readonly locks: LockService,
    readonly other: LockService,
  ) {}

  /** Nested transactions use different databases, because a suspended one would rightly block the inner one. */
  database(depth: number): object {
    return (this.databases[depth] ??= {});
  }

  async pause(turns: number): Promise<void> {
    this.progress++;
    for (let left = turns; left > 0; left--, this.progress++) await nextTurn();
  }

  /** Follows work that its caller may not await, and reports its unplanned errors. */
  spawn(work: Promise<unknown>): Promise<unknown> {
    this.tasks++;
    void work
      .catch((error: unknown) => {
        if (!(error instanceof PlannedError)) this.oracle.violations.add(`a call fails: ${String(error)}`);
      })
      .finally(() => this.tasks--);
    return work;
  }

  /** Resolves with false if the work is stuck. */
  async finish(): Promise<boolean> {
    for (let idle = 0; this.tasks > 0; idle++) {
      const { progress } = this;
      await nextTurn();
      if (this.progress !== progress) idle = 0;
      if (idle > IDLE_TURNS) return false;
    }
    return true;
  }
}
