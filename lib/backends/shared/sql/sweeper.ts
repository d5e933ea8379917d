import type { SqlSession } from './sql-session.js';

/** After so many grants the next keys are looked at, so that what was locked once does not stay for ever. */
const GRANTS = 250;
const KEYS = 500;

/**
 * Goes through the keys bit by bit, in their order, and has those forgotten that were not used for long. It needs no
 * timer, and no index on a column that changes with every lock.
 *
 * A process may end after a few grants. So each begins somewhere within the count, and on average the grants of many short
 * lives are followed by as many sweeps as those of a long one. And it begins near a key of its own, because what it leaves
 * behind lies there, and not at the first of all keys, which may be in use.
 */
export class Sweeper {
  private grants = Math.floor(Math.random() * GRANTS);
  private after: string | undefined;
  private sweeping = false;

  constructor(private readonly session: SqlSession) {}

  /** A lock was granted. */
  granted(key: string): void {
    if (++this.grants < GRANTS || this.sweeping) return;
    this.grants = 0;
    void this.sweep(this.after ?? beginningOf(key));
  }

  /** Nobody waits for it, and the next one makes up for one that failed. */
  private async sweep(after: string): Promise<void> {
    this.sweeping = true;
    try {
      const [last = ''] = await this.session.step('sweep', 'unused locks', [after, KEYS]);
      this.after = last;
    } catch {
      this.after = '';
    }
    this.sweeping = false;
  }
}

/** A part of it, of any length: keys that begin alike come behind that. */
function beginningOf(key: string): string {
  return key.slice(0, Math.floor(Math.random() * key.length));
}
