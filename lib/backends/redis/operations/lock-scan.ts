/** Scans all primaries for lock keys, page by page. */
import type { KeySummary } from '../../../spi/lock-backend.js';
import { lockOf, namePattern } from './key-names.js';
import { keyPrefixOf } from '../client/redis-client.js';
import type { RedisConnection } from '../client/redis-connection.js';

const PAGE = 250;
/** For scans without follow-up requests; takes the server one or two milliseconds. */
const LARGE_PAGE = 5_000;

/** Like SCAN, may yield a key more than once. */
export async function* scanLocks(connection: RedisConnection, prefix: string): AsyncGenerator<string[]> {
  for await (const names of scanNames(connection, `{${prefix}`, '', PAGE))
    yield names.map(lockOf).filter((key) => key !== undefined);
}

/** Uses larger pages and reports which locks have waiters. */
export async function* scanKeys(connection: RedisConnection, prefix: string): AsyncGenerator<KeySummary[]> {
  for await (const names of scanNames(connection, `{${prefix}`))
    yield names.flatMap((name) => {
      const key = lockOf(name);
      return key === undefined ? [] : [{ key, isWaitedFor: name.endsWith(':line') }];
    });
}

/**
 * Yields matching Redis keys without the client's prefix, about `page` at a time. SCAN also visits the keys that do not
 * match, such as markers, so its steps grow while it finds few.
 */
export async function* scanNames(
  connection: RedisConnection,
  prefix: string,
  suffix = '',
  page = LARGE_PAGE,
): AsyncGenerator<string[]> {
  const clientPrefix = keyPrefixOf(connection.client);
  const pattern = namePattern(clientPrefix + prefix, suffix);
  const current = (await connection.successor?.get()) ?? connection;
  for (const node of current.servers.primaries()) {
    let cursor = '0';
    let count = page;
    do {
      const [next, names] = await current.scan(node, cursor, pattern, String(count));
      cursor = next;
      if (names.length < page / 2) count = Math.min(LARGE_PAGE, count * 2);
      yield names.map((name) => name.slice(clientPrefix.length));
    } while (cursor !== '0');
  }
}
