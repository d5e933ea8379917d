import type { Redis } from 'ioredis';
import { findRedisServer, REDIS_ADVICE } from '../../scripts/servers.mjs';
import { freePort } from '../../test/support/ports.js';
import { FlagError, messageOf, type Cleanup } from './perform.js';
import { startServer, withoutPassword } from './server.js';

/** The flags of a sample that plays in one process, or in several with Redis between them. */
export const BACKEND_OPTIONS = { backend: { type: 'string' }, url: { type: 'string' } } as const;

export interface BackendFlags {
  readonly backend?: string;
  readonly url?: string;
}

/** @returns the address of the Redis that the flags want, which is started if need be; undefined when they want none */
export function redisFor(
  flags: BackendFlags & { readonly backend: 'redis' },
  cleanup: Cleanup,
): Promise<string>;
export function redisFor(flags: BackendFlags, cleanup: Cleanup): Promise<string | undefined>;
export async function redisFor(
  { url, backend = url === undefined ? 'memory' : 'redis' }: BackendFlags,
  cleanup: Cleanup,
): Promise<string | undefined> {
  if (backend !== 'memory' && backend !== 'redis')
    throw new FlagError(`There is no backend "${backend}" here; use memory or redis.`);
  if (url === undefined) return backend === 'memory' ? undefined : startRedis(cleanup);
  if (backend === 'memory')
    throw new FlagError('The backend memory has no server, so it takes no --url; leave one of them away.');
  if (!/^rediss?:\/\/./.test(url))
    throw new FlagError(`--url ${url} is no address of a Redis; give one like redis://localhost:6379.`);
  await greetRedis(url).catch((error: unknown) => {
    throw new Error(`No Redis answers at ${withoutPassword(url)}: ${messageOf(error)}`, { cause: error });
  });
  return url;
}

async function startRedis(cleanup: Cleanup): Promise<string> {
  const program = findRedisServer();
  if (!program)
    throw new Error(`There is no redis-server here. ${REDIS_ADVICE} Or name one that runs by --url.`);
  const port = await freePort();
  const url = `redis://127.0.0.1:${port}`;
  const command = [program, '--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'];
  await startServer({ name: 'Redis', commands: [command], greet: () => greetRedis(url) }, cleanup);
  return url;
}

/** Removes what this run has left on a server that others use as well. */
export async function forgetKeys(url: string, prefix: string): Promise<void> {
  await withClient(url, async (client) => {
    for await (const keys of client.scanStream({ match: `*${prefix}*`, count: 1_000 })) {
      const found = keys as string[];
      if (found.length > 0) await client.unlink(...found);
    }
  });
}

function greetRedis(url: string): Promise<void> {
  return withClient(url, (client) => client.ping());
}

async function withClient(url: string, use: (client: Redis) => Promise<unknown>): Promise<void> {
  const { Redis } = await import('ioredis');
  const client = new Redis(url, { lazyConnect: true, connectTimeout: 2_000, retryStrategy: () => null });
  let reason: Error | undefined;
  client.on('error', (error) => (reason = error));
  try {
    await client.connect();
    await use(client);
  } catch (error) {
    // The client's own says no more than that the connection is closed.
    throw reason ?? error;
  } finally {
    client.disconnect();
  }
}
