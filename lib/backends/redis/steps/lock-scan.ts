import type { KeySight } from '../../../spi/lock-backend.js';
import { lockOf, namePattern } from './key-names.js';
import { keyPrefixOf } from '../client/redis-client.js';
import type { RedisConnection } from '../client/redis-connection.js';

const PAGE = '250';
/** Where nothing else is asked for them: a server goes through so many in a millisecond or two. */
const LARGE_PAGE = '5000';

/** The keys of locks that start with `prefix`, primary by primary, page by page; some more than once, as SCAN has it. */
export async function* scanLocks(connection: RedisConnection, prefix: string): AsyncGenerator<string[]> {
  for await (const names of scanNames(connection, `{${prefix}`, '', PAGE))
    yield names.map(lockOf).filter((key) => key !== undefined);
}

/** The same in larger pages, and whether there is a line behind them. */
export async function* scanKeys(connection: RedisConnection, prefix: string): AsyncGenerator<KeySight[]> {
  for await (const names of scanNames(connection, `{${prefix}`))
    yield names.flatMap((name) => {
      const key = lockOf(name);
      return key === undefined ? [] : [{ key, isWaitedFor: name.endsWith(':line') }];
    });
}

/** The names of keys that begin and end so, without what the client puts before each. */
export async function* scanNames(
  connection: RedisConnection,
  beginning: string,
  ending = '',
  page = LARGE_PAGE,
): AsyncGenerator<string[]> {
  const clientPrefix = keyPrefixOf(connection.client);
  const pattern = namePattern(clientPrefix + beginning, ending);
  for (const node of connection.servers.primaries()) {
    let cursor = '0';
    do {
      const [next, names] = await connection.scan(node, cursor, pattern, page);
      cursor = next;
      yield names.map((name) => name.slice(clientPrefix.length));
    } while (cursor !== '0');
  }
}
