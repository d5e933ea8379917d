import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { redlock, type RedlockOptions } from '../../../lib/backends/redis/index.js';
import { RedisServer } from './redis-server.js';

/** A node with a synced append-only file may vote immediately after a restart. */
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always'];

/** Longer than the 50 ms for which a key is reserved for the next waiter. */
const SETTLED_MS = 150;
const LEFT = `
  local left = {}
  for _, name in ipairs(redis.call('KEYS', '*')) do
    if redis.call('PTTL', name) == -1 then
      table.insert(left, name .. ' (without an expiry)')
    elseif not string.find(name, ':fence$') and not string.find(name, ':gone:', 1, true) then
      table.insert(left, name)
    end
  end
  return left
`;

/** Independent masters, and `redlock()` over them. */
export class RedisQuorum implements AsyncDisposable {
  private constructor(readonly servers: readonly RedisServer[]) {}

  /**
   * @param settings flags for each server; durable by default
   * @param environment additional environment variables
   */
  static async start(
    size: number,
    settings: readonly string[] = DURABLE,
    environment: Readonly<Record<string, string>> = {},
  ): Promise<RedisQuorum> {
    const starting = Array.from({ length: size }, () => RedisServer.launch({ settings, environment }));
    return new RedisQuorum(await Promise.all(starting));
  }

  get urls(): string[] {
    return this.servers.map(({ url }) => url);
  }

  server(nth: number): RedisServer {
    const server = this.servers[nth];
    assert(server);
    return server;
  }

  backend(options: Partial<RedlockOptions> = {}): LockBackend {
    return redlock({ nodes: this.urls, durable: true, ...options });
  }

  /** Kills a node and restarts it without its data. */
  async restartEmpty(nth: number): Promise<void> {
    const server = this.server(nth);
    const [, folder] = (await server.call('CONFIG', 'GET', 'dir')) as [string, string];
    await server.kill();
    await rm(join(folder, 'appendonlydir'), { recursive: true, force: true });
    await rm(join(folder, 'appendonly.aof'), { force: true });
    await server.restart();
  }

  /** A node's keys, excluding fencing tokens and tombstones unless they lack an expiry. */
  async names(nth: number): Promise<string[]> {
    const names = (await this.server(nth).call('EVAL', LEFT, 0)) as string[];
    return names.sort();
  }

  /** The keys left on any node after in-flight requests have settled. */
  async leftovers(): Promise<string[]> {
    const look = async (): Promise<string[]> =>
      (await Promise.all(this.servers.map((_, nth) => this.names(nth)))).flat();
    const before = await look();
    if (before.length === 0) return [];
    await sleep(SETTLED_MS);
    return (await look()).filter((name) => before.includes(name));
  }

  /** Drops the subscriber connections, with either major version of ioredis. */
  async killNotifications(): Promise<void> {
    const killed = await Promise.all(this.servers.map(killSubscribers));
    assert(
      killed.every((count) => count > 0),
      'there are subscriptions to kill on each node',
    );
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

async function killSubscribers(server: RedisServer): Promise<number> {
  const clients = String(await server.call('CLIENT', 'LIST')).split('\n');
  let killed = 0;
  for (const line of clients) {
    const id = /\bid=(\d+)/.exec(line)?.[1];
    if (id === undefined || !/\bs?sub=[1-9]/.test(line)) continue;
    killed += Number(await server.call('CLIENT', 'KILL', 'ID', id));
  }
  return killed;
}
