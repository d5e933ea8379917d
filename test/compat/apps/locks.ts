/** An application that acquires locks on command, runs a cron job, and competes for leadership and shards. */
import 'reflect-metadata';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  currentLease,
  LeaderService,
  LockService,
  OncePerTick,
  Sharded,
  ShardService,
  type Lease,
  type LockOptions,
  type Shard,
} from 'nestjs-interlock';
import type { PerceivedHold } from '../../faults/checkers/overlaps.js';
import type { Share } from '../../faults/checkers/share.js';
import { backend, lockModule, serve } from './runtime.js';
import { countWakeUps, type WakeUps } from './wake-ups.js';

/** A reference to a lease of this application. */
export interface Holding {
  readonly id: number;
  readonly fence: bigint;
  /** When it was acquired, on the monotonic clock that all processes of a machine share. */
  readonly atMs: number;
}

let wakeUps: WakeUps | undefined;
const ticks = { ran: [] as string[], skipped: [] as string[] };

function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

@Injectable()
class Jobs {
  @Cron('* * * * * *')
  @OncePerTick()
  once(): void {
    ticks.ran.push(currentLease()?.key ?? '');
  }
}

@Injectable()
class ShardedJobs {
  @Cron('* * * * * *')
  @Sharded({ group: 'outbox', shards: 4, ttl: '5s' })
  shared(_shards: readonly Shard[]): void {}
}

@Module({
  imports: [lockModule, ScheduleModule.forRoot()],
  providers: backend.traits.modes.includes('shared') ? [Jobs, ShardedJobs] : [Jobs],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error', 'fatal'] });
const locks = app.get(LockService);
const leaders = app.get(LeaderService);
const shards = app.get(ShardService);
const leases: Lease[] = [];

locks.events$.subscribe((event) => {
  if (event.type === 'skipped') ticks.skipped.push(event.key);
});

function keep(lease: Lease): Holding {
  return { id: leases.push(lease) - 1, fence: lease.fence, atMs: nowMs() };
}

function leaseOf(id: number): Lease {
  const lease = leases[id];
  if (!lease) throw new Error(`There is no lease ${id}.`);
  return lease;
}

/** Acquires the key repeatedly, in random modes among those that the backend supports. */
async function contend(key: string, who: string, turns: number): Promise<PerceivedHold[]> {
  const shares: readonly [Share, LockOptions][] = [
    [{ mode: 'exclusive', take: 1, of: 1 }, {}],
    [{ mode: 'shared', take: 1, of: 1 }, { mode: 'shared' }],
    [{ mode: 'permits', take: 1, of: 3 }, { permits: 3 }],
    [
      { mode: 'permits', take: 2, of: 3 },
      { permits: 3, take: 2 },
    ],
  ];
  const supported = shares.filter(([{ mode }]) => backend.traits.modes.includes(mode));
  const beliefs: PerceivedHold[] = [];
  for (let turn = 0; turn < turns; turn++) {
    const [share, options] = supported[Math.floor(Math.random() * supported.length)] ?? [];
    if (!share) break;
    const lease = await locks.acquire(key, { ...options, wait: '60s', ttl: '20s' });
    const fromMs = nowMs();
    await sleep(Math.random() * 4);
    lease.assertHeld();
    beliefs.push({ key, who, fence: lease.fence, share, fromMs, untilMs: nowMs() });
    await lease.release();
  }
  return beliefs;
}

const commands = {
  ticks: async () => ticks,
  /** For the key `baton`, from the first call on: a backend that is observed from the start sends no batches. */
  wakeUps: async () => (wakeUps ??= countWakeUps(backend, 'baton')),
  hold: async (key: string, options?: LockOptions) => keep(await locks.acquire(key, options)),
  handle: async (id: number) => leaseOf(id).handle(),
  adopt: async (handle: string) => keep(await locks.adopt(handle)),
  release: (id: number) => leaseOf(id).release(),
  /** Resolves when the holder is told that it lost the lock. */
  loss: async (id: number) => {
    const { signal } = leaseOf(id);
    if (!signal.aborted) await once(signal, 'abort');
  },
  /** Returns whether the work ran. Since 0.3. */
  once: async (key: string) =>
    (await locks.once(key, { within: '10m', onDuplicate: 'skip' }, () => true)) ?? false,
  inspectOnce: (key: string) => locks.inspectOnce(key),
  clearOnce: (key: string) => locks.clearOnce(key),
  forceRelease: (key: string) => locks.forceRelease(key),
  inspect: (key: string) => locks.inspect(key),
  list: async (prefix: string) => {
    const keys: string[] = [];
    for await (const { key } of locks.list(prefix)) keys.push(key);
    return keys.sort();
  },
  compete: async (key: string, who: string, contenders: number, turns: number) => {
    const all = Array.from({ length: contenders }, (_, at) => contend(key, `${who} ${at}`, turns));
    return (await Promise.all(all)).flat();
  },
  term: async () => leaders.term(),
  whoLeads: async () => (await leaders.whoLeads())?.term,
  resign: () => leaders.resign(),
  shards: async () => shards.owned('outbox').map(({ index }) => index),
};
export type LockCommands = typeof commands;

serve(commands);
