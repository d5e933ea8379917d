import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, jest, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';

type Rates = (locks: LockService, cache: Redis, query: () => Promise<string>) => Promise<string>;

const root = join(import.meta.dirname, '../../..');

Logger.overrideLogger(false);

async function loadExample(): Promise<Rates> {
  const guide = await readFile(join(root, 'docs/guides/single-flight.md'), 'utf8');
  await mkdir(join(root, '.tmp'), { recursive: true });
  const folder = await mkdtemp(join(root, '.tmp', 'example-'));
  const file = join(folder, 'rates.ts');
  try {
    await writeFile(file, guide.split(/```(?:ts)?/).find((block) => block.includes('function rates')) ?? '');
    return ((await import(file)) as { rates: Rates }).rates;
  } finally {
    await rm(folder, { recursive: true });
  }
}

test.each(['kill', 'freeze'] as const)(
  "the guide's cache loads once for all callers after a %s of the Redis that holds both cache and locks",
  async (fault) => {
    const rates = await loadExample();
    await using server = await RedisServer.start();
    const cache = new Redis(server.url, { maxRetriesPerRequest: null }).on('error', () => undefined);
    const locks = new LockService(redis(server.url), { prefix: 'interlock' });
    const query = jest.fn(async () => '1.08');
    try {
      await Promise.all([locks.start(), cache.ping()]);
      await server[fault]();
      const values = await Promise.all(Array.from({ length: 20 }, () => rates(locks, cache, query)));
      expect([new Set(values), query.mock.calls.length]).toEqual([new Set(['1.08']), 1]);
    } finally {
      if (fault === 'freeze') server.thaw();
      cache.disconnect();
      await locks.stop();
    }
  },
);
