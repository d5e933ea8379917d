import { setTimeout as sleep } from 'node:timers/promises';
import { LockService, type Lease, type LockBackend } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { serverUrl } from './instances.js';

/** A server operation; `place` is keeping a wait queue entry. */
export type Work = 'cycle' | 'hand-off' | 'renewal' | 'place';

export interface CostTerms {
  readonly work: Work;
  readonly key: string;
  readonly times: number;
}

const CALLERS = 20;
const TTL_MS = 3_000;
const RENEWALS_A_TTL = 3;
const TURNS = 2;

let services: readonly [LockService, LockService] | undefined;

/** Opens two services with their own connections, outside the measurement. */
export async function openTwo({ server }: { readonly server: 'redis' | 'postgres' }): Promise<void> {
  const open = async (): Promise<LockService> => {
    const backend: LockBackend =
      server === 'redis' ? redis(serverUrl()) : postgres(serverUrl(), { schema: 'public' });
    const locks = new LockService(backend, { prefix: 'interlock', ttl: TTL_MS, wait: '1m' });
    await locks.using('warm-up', () => undefined);
    return locks;
  };
  services = [await open(), await open()];
}

/** Runs the operation and returns how often the server performed it. */
export async function cost({ work, key, times }: CostTerms): Promise<number> {
  if (!services) throw new Error('openTwo comes first');
  return WORKS[work](...services, key, times);
}

type Do = (one: LockService, other: LockService, key: string, times: number) => Promise<number>;

const WORKS: Readonly<Record<Work, Do>> = {
  cycle: async (one, _other, key, times) => {
    await share(CALLERS, times, (nth) => one.using(`${key}:${nth}`, () => undefined));
    return times;
  },
  // two callers in a loop always wait for each other
  'hand-off': async (one, other, key, times) => {
    const turns = async (locks: LockService): Promise<void> => {
      for (let turn = 0; turn < times / 2; turn++) await locks.using(key, () => undefined);
    };
    await Promise.all([turns(one), turns(other)]);
    return times;
  },
  renewal: async (one, _other, key, times) => {
    await holdSome(one, key, times);
    await sleep(TURNS * TTL_MS);
    return times * TURNS * RENEWALS_A_TTL;
  },
  place: async (one, other, key, times) => {
    await holdSome(one, key, times);
    const giveUp = new AbortController();
    const waiting = Array.from({ length: times }, (_, nth) =>
      other.acquire(`${key}:${nth}`, { signal: giveUp.signal }).catch(() => undefined),
    );
    await sleep(TURNS * TTL_MS);
    giveUp.abort();
    await Promise.all(waiting);
    return (times * TURNS * TTL_MS) / 1000;
  },
};

async function holdSome(locks: LockService, key: string, times: number): Promise<Lease[]> {
  const held: Lease[] = [];
  await share(CALLERS, times, async (nth) => void held.push(await locks.acquire(`${key}:${nth}`)));
  return held;
}

async function share(callers: number, times: number, work: (nth: number) => Promise<void>): Promise<void> {
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < times) await work(next++);
  };
  await Promise.all(Array.from({ length: callers }, caller));
}
