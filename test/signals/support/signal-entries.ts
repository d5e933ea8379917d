import type { Rows } from '../../support/servers/mysql-database.js';
import type { RedisServer } from '../../support/servers/redis-server.js';

/** Lists the Redis keys, fields and members that signals store under a prefix. */
export async function redisEntries(servers: readonly RedisServer[], prefix: string): Promise<string[]> {
  const perServer = servers.map(async (server) => {
    const keys = (await server.call('KEYS', `{${prefix}}:signals:*`)) as string[];
    const inside = keys.map(async (key) => {
      const type = String(await server.call('TYPE', key));
      const names =
        type === 'hash'
          ? await server.call('HKEYS', key)
          : type === 'zset'
            ? await server.call('ZRANGE', key, 0, -1)
            : [];
      return [key, ...(names as string[]).map((name) => `${key} ${name}`)];
    });
    return (await Promise.all(inside)).flat();
  });
  return (await Promise.all(perServer)).flat();
}

/** Lists the unexpired rows that signals store under a prefix. */
export async function sqlEntries(
  query: (text: string) => Promise<Rows>,
  prefix: string,
  name = 'interlock',
): Promise<string[]> {
  const [ears, waits, mail] = ['ear', 'wait', 'mail'].map((part) => `${name}_signal_${part}_v1`);
  const isOurs = (column: string): string => `${column} LIKE '${prefix}:%'`;
  const rows = [
    ...(await query(`SELECT ear, expires FROM ${ears} WHERE ${isOurs('ear')}`)),
    ...(await query(
      `SELECT name, expires FROM ${waits} AS w JOIN ${ears} AS e ON e.ear = w.ear WHERE ${isOurs('name')}`,
    )),
    ...(await query(
      `SELECT box, id, COALESCE(e.expires, m.expires) AS expires FROM ${mail} AS m LEFT JOIN ${ears} AS e ON e.ear = m.box
        WHERE ${isOurs('box')} AND box <> '${prefix}:one'`,
    )),
  ];
  return rows.filter(({ expires }) => Number(expires) > Date.now()).map((row) => JSON.stringify(row));
}
