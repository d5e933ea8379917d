import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from 'nestjs-interlock';
import { serverUrl } from './instances.js';

export interface ReaderTerms {
  readonly key: string;
  readonly readers: number;
  readonly hasWriter: boolean;
}

/** Lets the readers reach the wait queue. */
const HOLD_MS = 100;

let services: Promise<[LockService, LockService]> | undefined;

async function start(): Promise<LockService> {
  const [{ LockService }, { redis }] = [
    await import('nestjs-interlock'),
    await import('nestjs-interlock/redis'),
  ];
  const locks = new LockService(redis(serverUrl()), { prefix: 'interlock', wait: Infinity });
  await locks.start();
  return locks;
}

/** Returns the time until all readers have finished, in ms: from their calls, or from the release by another instance. */
export async function readTogether({ key, readers, hasWriter }: ReaderTerms): Promise<number> {
  const [reading, writing] = await (services ??= Promise.all([start(), start()]));
  const lease = hasWriter ? await writing.acquire(key) : undefined;
  let startedAtMs = performance.now();
  const reads = Array.from({ length: readers }, () =>
    reading.using(key, { mode: 'shared' }, () => undefined),
  );
  if (lease) {
    await sleep(HOLD_MS);
    startedAtMs = performance.now();
  }
  await Promise.all([lease?.release(), ...reads]);
  return performance.now() - startedAtMs;
}
