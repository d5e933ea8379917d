import { Heap } from './heap.js';

/** A message, and where it is. */
export interface Kept {
  readonly id: string;
  readonly data: string;
  readonly key: string;
  readonly endsMs: number;
  /** Push order, which breaks ties. */
  readonly sequence: number;
  /** `deliveries,cause` of a dead letter, or of a message that waits for room among them; otherwise ''. */
  failure: string;
  afterTimeout: boolean;
  /** Among the others: the lowest is taken first. */
  place: number;
  /** Of the last delivery; 0 before the first. */
  fence: number;
  deliveries: number;
  /** The one shelf that it is on, and when it was put there: what an older entry says does not count. */
  shelf: Shelf | undefined;
  entry: number;
}

/** Messages of one kind, in an order; one that is taken away leaves an entry that is passed over later. */
export class Shelf {
  size = 0;
  private readonly heap = new Heap<{ readonly kept: Kept; readonly entry: number; readonly rank: number }>();

  /** @param tieBreaker orders messages of equal rank */
  constructor(private readonly tieBreaker = ({ sequence }: Kept): number => sequence) {}

  put(kept: Kept, rank: number): void {
    this.take(kept);
    kept.shelf = this;
    this.size++;
    this.heap.add({ kept, entry: ++kept.entry, rank }, rank, this.tieBreaker(kept));
  }

  /** Takes a message off whatever shelf it is on. */
  take(kept: Kept): void {
    if (kept.shelf) kept.shelf.size--;
    kept.shelf = undefined;
  }

  /** The rank of the first; `Infinity` when there is none. */
  get firstRank(): number {
    this.passOver();
    return this.heap.first?.rank ?? Infinity;
  }

  pop(): Kept | undefined {
    this.passOver();
    const kept = this.heap.pop()?.kept;
    if (kept) this.take(kept);
    return kept;
  }

  private passOver(): void {
    for (let top = this.heap.first; top && !this.has(top); top = this.heap.first) this.heap.pop();
  }

  private has({ kept, entry }: { readonly kept: Kept; readonly entry: number }): boolean {
    return kept.shelf === this && kept.entry === entry;
  }
}
