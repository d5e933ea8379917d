import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor, Attempt } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { RunContext } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** Gives the bystander a session that outlasts its pause. */
const BYSTANDER_TTL_MS = 30_000;
const MAX_READS = 10;

/**
 * A process reads another's lock and pauses until the lease that it saw has ended. Meanwhile the lock is renewed or, in
 * the second variant, changes hands. Whatever the process does with its stale response must not harm the holder.
 */
export const bystanderPaused: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(ctx) {
    const [holder, bystander] = ctx.actors as [Actor, Actor];
    await ctx.beginSessions([bystander], BYSTANDER_TTL_MS);
    const reads: Readonly<Record<string, (key: string) => Promise<unknown>>> = {
      inspect: (key) => bystander.inspect(key),
      try: (key) => bystander.acquire(key, { ttlMs: BYSTANDER_TTL_MS, waitMs: 0 }).granted,
    };
    for (const [name, read] of Object.entries(reads)) {
      const key = ctx.key(name);
      const fromMs = nowMs();
      let lock = await holdExpiring(ctx, holder, key);
      const paused = await pauseAtResponse(bystander, holder, () => read(key));
      if (paused) {
        // On ZooKeeper a paused try is in the wait queue, and would rightly be the next holder.
        if (ctx.run % 2 === 1 && (name === 'inspect' || ctx.topology.letter !== 'Z')) {
          await holder.release(lock);
          lock = await holdExpiring(ctx, holder, key);
        }
        await sleep(1.2 * ctx.ttlMs);
        bystander.thaw();
        await paused.reading;
        // Leaves time for a background write, and for the renewal that would notice it.
        await sleep(ctx.ttlMs / 2);
      }
      const isReleased = (await holder.release(lock)) === true;
      const reason = ctx.history.holdings.get(lock.id)?.lost?.reason;
      if (reason === 'gone') ctx.fail('I2', `${key}: the lock was removed under its holder`);
      else if (!isReleased) ctx.failUnlessStarved('I6', `${key}: the lock was lost`, [holder], fromMs);
      else if (!paused) throw new Error(`No response about ${key} named its holder.`);
    }
  },
};

/** Acquires a short lease that expires by its timestamp, not with a session. */
async function holdExpiring(ctx: RunContext, holder: Actor, key: string): Promise<Attempt> {
  const { sessionlessTtlMs } = ctx.topology;
  if (sessionlessTtlMs === undefined) return ctx.hold(holder, key);
  const lock = await ctx.hold(holder, key, { ttlMs: sessionlessTtlMs });
  await holder.send({ do: 'extend', id: lock.id, ttlMs: ctx.ttlMs });
  return lock;
}

/** Pauses the reader just before it receives a response that names the holder. Undefined if none does. */
async function pauseAtResponse(
  reader: Actor,
  holder: Actor,
  read: () => Promise<unknown>,
): Promise<{ readonly reading: Promise<unknown> } | undefined> {
  const paused = new Promise<void>((resolve) => {
    reader.network.watchReplies((chunk) => {
      if (reader.isFrozen || !chunk.includes(`${holder.name}~`)) return;
      reader.freeze();
      resolve();
    });
  });
  try {
    for (let reads = 0; reads < MAX_READS; reads++) {
      const reading = read();
      await Promise.race([paused, reading]);
      if (reader.isFrozen) return { reading };
    }
    return undefined;
  } finally {
    reader.network.watchReplies(undefined);
  }
}
