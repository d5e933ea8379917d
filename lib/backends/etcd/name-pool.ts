import { randomBytes } from 'node:crypto';

/** Of so many keys the free names are known; then all are forgotten. */
const MAX_KEYS = 10_000;

/**
 * What the entries of this process are called in their lines. Until it compacts, etcd goes through every name that a line has
 * ever had whenever that is read: with a new one for each claim, a key would get slower each time it is locked.
 */
export class NamePool {
  private readonly nonce = randomBytes(12).toString('hex');
  private readonly free = new Map<string, string[]>();
  private created = 0;

  /** One that nobody has in the line of that key. */
  take(key: string): string {
    return this.free.get(key)?.pop() ?? `${this.nonce}-${++this.created}`;
  }

  /** Only one of which nothing is on the servers, or on its way there. */
  recycle(key: string, name: string): void {
    const names = this.free.get(key);
    if (names) return void names.push(name);
    if (this.free.size >= MAX_KEYS) this.free.clear();
    this.free.set(key, [name]);
  }
}
