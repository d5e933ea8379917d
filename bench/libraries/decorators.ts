/** The lock decorators for Nest. Each locks a method by its first parameter, `id`. */
import { createRequire } from 'node:module';
import type { DynamicModule, Type } from '@nestjs/common';
import { TTL_MS } from './library.js';

interface LockDecorator {
  readonly imports: DynamicModule[];
  readonly decorator: MethodDecorator;
  /** A provider that the controller injects. */
  readonly injected?: Type;
}

/** The other libraries poll. They get a short interval, and enough attempts that no request fails. */
const RETRY_MS = 10;
const ATTEMPTS = 500;

const requirePeer = createRequire(new URL('../nest-peers/', import.meta.url));

export const DECORATORS = {
  interlock,
  'interlock, LockService': interlockWithService,
  murlock,
  'nest-redlock': nestRedlock,
  'no lock': async (): Promise<LockDecorator> => ({ imports: [], decorator: () => undefined }),
};

export type DecoratorName = keyof typeof DECORATORS;

async function interlock(url: string): Promise<LockDecorator> {
  const { Locked, LockModule } = await import('nestjs-interlock');
  const { redis } = await import('nestjs-interlock/redis');
  return {
    // oxlint-disable-next-line typescript/no-deprecated -- `bench:against` also runs releases that need it
    imports: [LockModule.forRoot({ strict: true, prefix: `p${process.pid}`, backend: redis(url) })],
    decorator: Locked('seat:<id>'),
  };
}

/** The usual application: its controller can reach `LockService`, so its requests are tracked. */
async function interlockWithService(url: string): Promise<LockDecorator> {
  const { LockService } = await import('nestjs-interlock');
  return { ...(await interlock(url)), injected: LockService };
}

async function murlock(url: string): Promise<LockDecorator> {
  const { MurLock, MurLockModule } = requirePeer('murlock') as {
    MurLock: (ttlMs: number, parameter: string) => MethodDecorator;
    MurLockModule: { forRoot(options: object): DynamicModule };
  };
  // It logs every call whatever its level, through its own copy of Nest.
  (requirePeer('@nestjs/common') as typeof import('@nestjs/common')).Logger.overrideLogger(['error']);
  const options = { redisOptions: { url }, wait: RETRY_MS, maxAttempts: ATTEMPTS, logLevel: 'none' };
  return { imports: [MurLockModule.forRoot(options)], decorator: MurLock(TTL_MS, 'id') };
}

async function nestRedlock(url: string): Promise<LockDecorator> {
  const { Redis } = await import('ioredis');
  const { Redlock, RedlockModule } = requirePeer('@anchan828/nest-redlock') as {
    Redlock: (key: (target: unknown, id: string) => string) => MethodDecorator;
    RedlockModule: { register(options: object): DynamicModule };
  };
  const settings = { retryCount: ATTEMPTS, retryDelay: RETRY_MS, retryJitter: RETRY_MS / 2 };
  return {
    imports: [RedlockModule.register({ clients: [new Redis(url)], settings, duration: TTL_MS })],
    decorator: Redlock((_, id) => `seat:${id}`),
  };
}
