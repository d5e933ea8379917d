import type { Clock } from '../../common/clock.js';

/** More than that are left to their ttl. */
const MOST = 10_000;

/** A step that a node has to be told yet. */
interface Debt {
  readonly untilMs: number;
  readonly pay: () => Promise<unknown>;
}

/**
 * What may have been left at one node, because the connection broke before it answered: cleaned up when there is another one,
 * unless its ttl has done it by then.
 */
export class Ghosts {
  private readonly owed = new Map<string, Debt>();

  constructor(private readonly clock: Clock) {}

  /** @param name of what is left; a later debt of the same name takes the place of the earlier one */
  owe(name: string, ttlMs: number, pay: () => Promise<unknown>): void {
    this.owed.delete(name);
    this.owed.set(name, { untilMs: this.clock.now() + ttlMs, pay });
    if (this.owed.size <= MOST) return;
    for (const oldest of this.owed.keys()) {
      this.owed.delete(oldest);
      return;
    }
  }

  /** There is a connection again. */
  lay(): void {
    const nowMs = this.clock.now();
    const owed = [...this.owed];
    this.owed.clear();
    for (const [name, debt] of owed) {
      if (debt.untilMs <= nowMs) continue;
      debt.pay().catch(() => this.owe(name, debt.untilMs - nowMs, debt.pay));
    }
  }
}
