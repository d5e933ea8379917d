import type { Savepoint } from '../../../core/boundaries/transaction.js';

/** The savepoints that statements have created. A name refers to the newest one that has it. */
export class SavepointStack {
  private readonly entries: { readonly name: string | undefined; readonly savepoint: Savepoint }[] = [];

  get depth(): number {
    return this.entries.length;
  }

  /** @param name undefined if it could not be read */
  push(name: string | undefined, savepoint: Savepoint): void {
    this.entries.push({ name, savepoint });
  }

  has(name: string | undefined): boolean {
    return this.entries.some((entry) => entry.name === name);
  }

  /**
   * Removes the savepoint and all later ones. If it is uncertain which one the name refers to, returns undefined and
   * forgets them all, because any of them may be gone.
   */
  pop(name: string | undefined): Savepoint | undefined {
    const index = this.entries.findLastIndex((entry) => entry.name === name || entry.name === undefined);
    const entry = this.entries[index];
    const isCertain = entry?.name !== undefined;
    this.truncate(isCertain ? index : 0);
    return isCertain ? entry.savepoint : undefined;
  }

  truncate(depth: number): void {
    this.entries.splice(depth);
  }
}
