/** So many callers of one process behind each other may be more than ever get their turn. */
const FIRST_CROWD = 1_000;

/** Those behind the head of a line, in order of arrival. */
export class Followers<T> {
  private readonly members = new Set<T>();
  /** Goes on where it was: a new one would walk over the holes that all before it have left. */
  private walk: SetIterator<T> | undefined;
  private crowd = FIRST_CROWD;

  get size(): number {
    return this.members.size;
  }

  /** @returns whether they have become a crowd by that, or twice the crowd that they were last */
  add(member: T): boolean {
    if (this.members.add(member).size < this.crowd) return false;
    this.crowd *= 2;
    return true;
  }

  delete(member: T): void {
    this.members.delete(member);
  }

  /** Whose turn it is; it stays among them until it is deleted. */
  next(): T | undefined {
    while (this.members.size > 0) {
      const found = (this.walk ??= this.members.values()).next();
      if (!found.done) return found.value;
      this.walk = undefined;
    }
    return undefined;
  }
}
