import { Redis } from 'ioredis';
import { findRedisServer, REDIS_ADVICE } from '../../scripts/servers.mjs';
import { freePort } from '../../test/support/ports.js';
import type { Cleanup } from './perform.js';
import { startServer } from './server.js';

const SIZE = 5;
const FEWER_THAN_HALF = 2;

/** Redis servers that know nothing of each other, for `redlock()`. */
export interface Quorum {
  readonly urls: readonly string[];
  /** Stops as many as the others can do without; resolves with their number. */
  stopSome(): Promise<number>;
}

export async function startQuorum(cleanup: Cleanup): Promise<Quorum> {
  const program = findRedisServer();
  if (!program) throw new Error(`There is no redis-server here. ${REDIS_ADVICE}`);
  const urls = await Promise.all(
    Array.from({ length: SIZE }, async () => {
      const port = await freePort();
      const url = `redis://127.0.0.1:${port}`;
      const settings = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', ''];
      // with a log it may vote as soon as it is up; that the machine loses its power is not in the piece
      const command = [program, ...settings, '--appendonly', 'yes', '--appendfsync', 'everysec'];
      await startServer({ name: 'Redis', commands: [command], greet: () => call(url, 'PING') }, cleanup);
      return url;
    }),
  );
  return {
    urls,
    stopSome: async () => {
      const chosen = urls.slice(0, FEWER_THAN_HALF);
      // it hangs up instead of answering
      await Promise.all(chosen.map((url) => call(url, 'SHUTDOWN', 'NOSAVE').catch(() => undefined)));
      return chosen.length;
    },
  };
}

async function call(url: string, command: string, ...given: string[]): Promise<unknown> {
  const client = new Redis(url, { lazyConnect: true, retryStrategy: () => null, maxRetriesPerRequest: 0 });
  client.on('error', () => undefined);
  try {
    await client.connect();
    return await client.call(command, ...given);
  } finally {
    client.disconnect();
  }
}
