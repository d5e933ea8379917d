import type { HolderId } from '../../spi/lock-backend.js';
import type { SqlLink } from '../../spi/server-link.js';
import { hasAffectedRows } from '../../storage/sql/dialect.js';
import { NOW } from '../../storage/sql/mysql/fragments.js';
import type { MysqlNames } from './mysql-names.js';

const FREE = 'owner = NULL, lease_until = 0, closed_until = 0';

/**
 * Evicts one holder, which is in one of two tables, as if its lease had expired: the next waiter polls, and the summary
 * of shared holders may overcount. InnoDB grants row locks in order, so guards cannot starve it.
 *
 * @returns false if there was no such holder
 */
export async function evictHolder(
  link: SqlLink,
  { lock, holder }: MysqlNames,
  key: string,
  { owner, fence }: HolderId,
): Promise<boolean> {
  const where = `WHERE \`key\` = ? AND owner = ? AND fence = ${BigInt(fence)} AND closed_until > ${NOW}`;
  const write = async (text: string): Promise<boolean> =>
    hasAffectedRows(await link.ask({ what: `evict ${key}`, text, values: [key, owner] }));
  return (await write(`UPDATE ${lock} SET ${FREE} ${where}`)) || write(`DELETE FROM ${holder} ${where}`);
}
