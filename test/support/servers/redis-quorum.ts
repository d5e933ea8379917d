import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { redlock, type RedlockOptions } from '../../../lib/backends/redis/index.js';
import { RedisServer } from './redis-server.js';

/** With a log of its writes a server may vote as soon as it is up. */
const DURABLE = ['--appendonly', 'yes', '--appendfsync', 'always'];

/** A key is kept for whoever comes next for 50 ms. */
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
   * @param settings of each server; by default they keep their writes on disk
   * @param environment of each, on top of our own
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

  /** Killed, and back without anything that it knew. */
  async restartEmpty(nth: number): Promise<void> {
    const server = this.server(nth);
    const [, folder] = (await server.call('CONFIG', 'GET', 'dir')) as [string, string];
    await server.kill();
    await rm(join(folder, 'appendonlydir'), { recursive: true, force: true });
    await rm(join(folder, 'appendonly.aof'), { force: true });
    await server.restart();
  }

  /** What is on a node, apart from the last fences and the marks of what was given up; and whatever would stay for ever. */
  async names(nth: number): Promise<string[]> {
    const names = (await this.server(nth).call('EVAL', LEFT, 0)) as string[];
    return names.sort();
  }

  /** What is left on any node when those that were told last have done it too. */
  async leftovers(): Promise<string[]> {
    const look = async (): Promise<string[]> =>
      (await Promise.all(this.servers.map((_, nth) => this.names(nth)))).flat();
    const before = await look();
    if (before.length === 0) return [];
    await sleep(SETTLED_MS);
    return (await look()).filter((name) => before.includes(name));
  }

  /** Cuts the connections over which hints come, with either line of ioredis. */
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
