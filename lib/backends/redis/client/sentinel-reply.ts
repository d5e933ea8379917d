import type { ServerAddress } from './redis-client.js';

/**
 * Reads `SENTINEL REPLICAS` or `SENTINEL SENTINELS`: a list of flat lists of names and values (RESP2), or of maps that
 * the client flattened or not.
 */
export function addressesIn(reply: unknown): ServerAddress[] {
  if (!Array.isArray(reply)) return [];
  return reply.flatMap((entry: unknown) => {
    const fields = fieldsOf(entry);
    const host = fields.get('ip');
    return host ? [{ host, port: Number(fields.get('port')) }] : [];
  });
}

function fieldsOf(entry: unknown): ReadonlyMap<string, string> {
  if (Array.isArray(entry)) {
    const pairs = entry.flatMap((name: unknown, at) =>
      at % 2 === 0 ? [[String(name), String(entry[at + 1])] as const] : [],
    );
    return new Map(pairs);
  }
  const object = typeof entry === 'object' && entry !== null ? entry : {};
  return new Map(Object.entries(object).map(([name, value]) => [name, String(value)]));
}
