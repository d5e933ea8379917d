import { HeldLock } from './held-lock.js';

/**
 * Selects the locks that decide whether a lease of several keys is held: the first that is lost, and the held one that
 * expires next. Work may check its lease once per key, so the selection is kept until it may be out of date.
 */
export class DecisiveHolds {
  private selected: readonly HeldLock[] = [];
  private setbacks = NaN;
  private next: HeldLock | undefined;
  private nextDeadlineMs: number | undefined;

  constructor(private readonly holds: readonly HeldLock[]) {}

  get current(): readonly HeldLock[] {
    const { next } = this;
    const hasNextChanged = next && (next.state !== 'held' || next.deadlineMs !== this.nextDeadlineMs);
    if (hasNextChanged || this.setbacks !== HeldLock.setbacks) this.select();
    return this.selected;
  }

  private select(): void {
    let next: HeldLock | undefined;
    for (const hold of this.holds)
      if (hold.state === 'held' && (!next || hold.deadlineMs < next.deadlineMs)) next = hold;
    this.next = next;
    this.nextDeadlineMs = next?.deadlineMs;
    this.setbacks = HeldLock.setbacks;
    this.selected = [this.holds.find(({ loss }) => loss), next].filter((hold) => hold !== undefined);
  }
}
