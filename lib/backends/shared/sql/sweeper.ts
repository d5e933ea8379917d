/** Incrementally deletes the rows of locks that are no longer used. */
import type { SqlSession } from './sql-session.js';

const GRANTS_PER_SWEEP = 250;
/** Keys are scanned faster than grants can create them, including the grants made during the previous sweep. */
const KEYS_PER_GRANT = 2;
const MAX_PAGE_SIZE = 2_000;

/**
 * Sweeps one page of keys per fixed number of grants, so it needs neither a timer nor an index on a hot column.
 *
 * A process may exit after a few grants. The counter therefore starts at random, which gives short-lived processes the
 * same average sweep rate. The scan starts near one of the process's own keys, where its unused rows are, rather than
 * at the first keys, which may be in use.
 */
export class Sweeper {
  private grants = Math.floor(Math.random() * GRANTS_PER_SWEEP);
  private after: string | undefined;
  private sweeping = false;

  constructor(private readonly session: SqlSession) {}

  granted(key: string): void {
    if (++this.grants < GRANTS_PER_SWEEP || this.sweeping) return;
    const limit = Math.min(MAX_PAGE_SIZE, this.grants * KEYS_PER_GRANT);
    this.grants = 0;
    void this.sweep(this.after ?? randomPrefix(key), limit);
  }

  /** Runs in the background. The next sweep makes up for a failed one. */
  private async sweep(after: string, limit: number): Promise<void> {
    this.sweeping = true;
    try {
      const [last = ''] = await this.session.execute({ verb: 'sweep', after, limit });
      this.after = last;
    } catch {
      this.after = '';
    }
    this.sweeping = false;
  }
}

/** Returns a prefix of random length, which sorts before similar keys. */
function randomPrefix(key: string): string {
  return key.slice(0, Math.floor(Math.random() * key.length));
}
