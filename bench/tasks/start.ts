import type { LockBackend } from 'nestjs-interlock';
import { libraryOf } from '../libraries/index.js';
import { TTL_MS } from '../libraries/library.js';
import { serverUrl } from './instances.js';

/** The time from creating a client to its first lock in ms, excluding imports. */
export async function firstLock({ library }: { readonly library: string }): Promise<number> {
  const open = await libraryOf(library).load();
  const startedAt = performance.now();
  const locks = await open(serverUrl(), TTL_MS);
  const release = await locks.acquire(`first-of-${process.pid}`);
  const tookMs = performance.now() - startedAt;
  await release();
  return tookMs;
}

export type Locking = 'none' | 'memory' | 'redis';

/** The startup time of a minimal Nest application, in ms. */
export async function startNest({ locking }: { readonly locking: Locking }): Promise<number> {
  await import('reflect-metadata');
  const { NestFactory } = await import('@nestjs/core');
  const { LockModule } = await import('nestjs-interlock');
  const { redis } = await import('nestjs-interlock/redis');
  const startedAt = performance.now();
  const withBackend = (backend?: LockBackend) => LockModule.forRoot({ backend, prefix: 'interlock' });
  const imports = {
    none: () => [],
    memory: () => [withBackend()],
    redis: () => [withBackend(redis(serverUrl()))],
  };
  class Shop {}
  const application = { module: Shop, imports: imports[locking]() };
  await NestFactory.createApplicationContext(application, { logger: false });
  return performance.now() - startedAt;
}
