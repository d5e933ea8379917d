/** Reads the state of locks from an SQL database, in pages. */
import type { KeySummary, LockSnapshot } from '../../../spi/lock-backend.js';
import { keyOf, readKeyEntry, readSnapshot } from './sql-reply.js';
import type { SqlSession } from './sql-session.js';

const PAGE = 250;
/** For listing keys only, which is a hundred times faster. */
const LARGE_PAGE = 10_000;
/** Sorts below every key character, and above the space with which MySQL pads shorter strings. */
const NEXT = '!';
/** Sorts above every key character. */
const LAST = '\x7f';

/** Implements the read-only methods of `LockBackend`. */
export class SqlListing {
  constructor(private readonly execute: SqlSession['execute']) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    const [row] = await this.execute({ verb: 'list', key, lastKey: key, limit: 1 });
    return row === undefined ? null : readSnapshot(row);
  }

  async inspectAll(keys: readonly string[]): Promise<readonly (LockSnapshot | null)[]> {
    const rows = keys.length > 0 ? await this.execute({ verb: 'inspect', keys }) : [];
    const found = new Map(rows.map((row) => [keyOf(row), readSnapshot(row)]));
    return keys.map((key) => found.get(key) ?? null);
  }

  async *list(prefix: string): AsyncGenerator<LockSnapshot> {
    for await (const rows of this.pages('list', prefix, PAGE, keyOf))
      for (const snapshot of rows.map(readSnapshot)) if (snapshot) yield snapshot;
  }

  async *keys(prefix: string): AsyncGenerator<readonly KeySummary[]> {
    for await (const rows of this.pages('keys', prefix, LARGE_PAGE, (row) => readKeyEntry(row).key))
      yield rows.map(readKeyEntry);
  }

  private async *pages(
    verb: 'keys' | 'list',
    prefix: string,
    size: number,
    keyIn: (row: string) => string,
  ): AsyncGenerator<readonly string[]> {
    let from = prefix;
    for (;;) {
      const rows = await this.execute({ verb, key: from, lastKey: prefix + LAST, limit: size });
      yield rows;
      const last = rows.at(-1);
      if (last === undefined || rows.length < size) return;
      from = keyIn(last) + NEXT;
    }
  }
}
