type Query = (text: string) => Promise<readonly Record<string, unknown>[]>;

/**
 * Lists the lock rows that are still in effect. Expired rows (last fencing tokens, crashed owners, tombstones) are
 * documented to remain until a later call removes them.
 */
export function sqlLeftovers(query: Query, name = 'interlock'): Promise<string[]> {
  return leftovers(query, name, 'clock_timestamp()', "interval '1 second'");
}

/** The same for MySQL, which stores times as microseconds. */
export function mysqlLeftovers(query: Query, name = 'interlock'): Promise<string[]> {
  return leftovers(query, name, "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))", '1000000');
}

async function leftovers(query: Query, name: string, now: string, silence: string): Promise<string[]> {
  const rows = [
    ...(await query(`SELECT * FROM ${name}_lock WHERE closed_until > ${now}`)),
    ...(await query(`SELECT * FROM ${name}_holder WHERE closed_until > ${now}`)),
    ...(await query(`SELECT * FROM ${name}_waiter WHERE seen_at > ${now} - ${silence}`)),
  ];
  return rows.map((row) => JSON.stringify(row));
}
