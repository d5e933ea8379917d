import { lockName, prefixOf } from '../operations/key-names.js';
import { slotOf, slotsOfNumbered } from './slots.js';

/**
 * Names the fencing token key in a lock's own cluster slot, the only slot its script can reach. Locks with the same
 * prefix and slot share `{prefix#n}:fence`, with the first n that hashes to that slot, so there is no memory cost per
 * lock. `#` rules out collisions with locks, and the prefix keeps the key within the locks' ACL pattern.
 */
export class SlotFences {
  private readonly byPrefix = new Map<string, SlotTags>();

  constructor(private readonly clientPrefix: string) {}

  nameFor(key: string): string {
    const prefix = prefixOf(key);
    let tags = this.byPrefix.get(prefix);
    if (!tags) this.byPrefix.set(prefix, (tags = new SlotTags(this.clientPrefix, prefix)));
    return tags.nameIn(slotOf(this.clientPrefix + lockName(key)));
  }
}

/** Searches and caches one prefix's tag for each slot. Finding all of them takes a few milliseconds. */
class SlotTags {
  private readonly numbers = new Map<number, number>();
  private next = 0;
  private readonly slotOfNumber: (number: number) => number;

  constructor(
    clientPrefix: string,
    private readonly prefix: string,
  ) {
    // A brace in the client prefix determines the hash tag.
    this.slotOfNumber = clientPrefix.includes('{')
      ? (number) => slotOf(clientPrefix + this.nameOf(number))
      : slotsOfNumbered(`${prefix}#`);
  }

  nameIn(slot: number): string {
    for (;;) {
      const found = this.numbers.get(slot);
      if (found !== undefined) return this.nameOf(found);
      const candidateSlot = this.slotOfNumber(this.next);
      if (!this.numbers.has(candidateSlot)) this.numbers.set(candidateSlot, this.next);
      this.next++;
    }
  }

  private nameOf(number: number): string {
    return `{${this.prefix}#${number}}:fence`;
  }
}
