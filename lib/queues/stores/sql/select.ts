import { DIALECTS } from '../../../storage/sql/dialect.js';
import { queueNames } from '../../../storage/sql/schema/queues/definitions.js';
import type { SqlLink } from '../../../spi/server-link.js';

/** A statement that returns at most one string column. */
export interface Select {
  /** With `?` as the placeholder on every database. */
  readonly text: string;
  readonly values: readonly string[];
}

/** Reads a queue's row, without visiting the versions of it that a long transaction retains. */
export function fromQueueRow(link: SqlLink, queue: string, columns: string): Select {
  const where = DIALECTS[link.kind].whereName('q', '?');
  return {
    text: `(SELECT ${columns} FROM ${queueNames(link).queues} AS q ${where})`,
    values: Array.from(where.matchAll(/\?/g), () => queue),
  };
}

export function select(link: SqlLink, what: string, { text, values }: Select): Promise<readonly string[]> {
  let position = 0;
  return link.ask({
    what,
    text: text.replaceAll('?', () => DIALECTS[link.kind].placeholder(++position)),
    values,
  });
}
