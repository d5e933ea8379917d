/** Reads the stuck locks, deadlocks and contended keys of all instances. */
import type { DeadlockStep, LockContention, StuckLock } from '../../core/holders/lock-info.js';
import type { LockService } from '../../locks/lock.service.js';
import { ellipsize } from '../display-values.js';
import type { AlertItem, ContendedKeyRow } from '../state.js';
import { waitersOf, type LockRows } from './lock-rows.js';

const COMMANDS_PER_POLL = 3;
const MAX_NAME_LENGTH = 200;
const MAX_TIMED_OUT_KEYS = 3;

export interface LockProblems {
  /** The steps of each cycle. */
  readonly deadlocks: readonly (readonly AlertItem[])[];
  /** Without those in a deadlock; longest hold first. */
  readonly stuck: readonly AlertItem[];
}

export class ContentionReader {
  problems: LockProblems = { deadlocks: [], stuck: [] };
  keys: readonly ContendedKeyRow[] = [];
  /** The keys that are stuck or in a deadlock. */
  blockedKeys: ReadonlySet<string> = new Set();

  constructor(
    private readonly locks: Pick<LockService, 'contention'>,
    private readonly rows: LockRows,
  ) {}

  /** The few keys on which most calls have timed out. */
  get timedOutKeys(): readonly AlertItem[] {
    const worst = this.keys.filter(({ timeouts }) => timeouts > 0).slice(0, MAX_TIMED_OUT_KEYS);
    return worst.map(({ name, timeouts }) => ({ name, count: timeouts }));
  }

  /** @returns the number of server commands used */
  async poll(): Promise<number> {
    this.update(await this.locks.contention());
    return COMMANDS_PER_POLL;
  }

  private update({ stuck, deadlocks, keys }: LockContention): void {
    const steps = deadlocks.flatMap(({ cycle }) => cycle);
    this.problems = {
      deadlocks: deadlocks.map(({ cycle }) => cycle.map((step) => this.stepItem(step))),
      stuck: stuck.filter(({ lock }) => !lock.deadlock).map((one) => this.stuckItem(one)),
    };
    this.blockedKeys = new Set([...steps, ...stuck.map(({ lock }) => lock)].map(({ key }) => key));
    this.keys = keys.map((row) => ({ ...row, name: ellipsize(row.name, MAX_NAME_LENGTH) }));
  }

  private stepItem(step: DeadlockStep): AlertItem {
    const { key, name } = step;
    // a step has no expiry, and only that of a lease that does not renew would be shown
    const { renews: _, ...holder } = this.rows.holder(key, { ...step, expiresInMs: 0 });
    return { name: ellipsize(name, MAX_NAME_LENGTH), lock: { key, holder } };
  }

  private stuckItem({ lock, holder, heldMs, timeouts }: StuckLock): AlertItem {
    const { key, name = key } = lock;
    return {
      name: ellipsize(name, MAX_NAME_LENGTH),
      count: waitersOf(lock),
      lock: { key, holder: this.rows.holder(key, holder, heldMs) },
      ...(timeouts > 0 && {
        detail: `${timeouts} ${timeouts === 1 ? 'call has' : 'calls have'} timed out behind this holder.`,
      }),
    };
  }
}
