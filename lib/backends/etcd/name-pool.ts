/** Reuses the names of queue entries. */
import { randomBytes } from 'node:crypto';

/** The pool is cleared when it reaches this many keys. */
const MAX_KEYS = 10_000;

/**
 * Until compaction, a range read visits every name that the range ever had. With a new name per claim, a key would get
 * slower each time it is locked.
 */
export class NamePool {
  private readonly nonce = randomBytes(12).toString('hex');
  private readonly free = new Map<string, string[]>();
  private created = 0;

  /** Returns a name that is unused in the key's queue. */
  take(key: string): string {
    return this.free.get(key)?.pop() ?? `${this.nonce}-${++this.created}`;
  }

  /** Requires that no entry or in-flight request has this name. */
  recycle(key: string, name: string): void {
    const names = this.free.get(key);
    if (names) return void names.push(name);
    if (this.free.size >= MAX_KEYS) this.free.clear();
    this.free.set(key, [name]);
  }
}
