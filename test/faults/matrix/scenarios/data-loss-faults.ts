import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor, Attempt } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { Stage } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** Outlasts a restart, so that clients return with their sessions and leases still cached. */
const TTL_MS = 5_000;
/** A session may be half as long again as its leases, and starts anew on a restored server. */
const RECOVERY_MS = 2 * TTL_MS;
/** Advances a counter-based fencing token further than the requests of the recovery will. */
const CYCLES = 30;

/** The servers lose everything, including tables, routines, scripts and sessions. */
export const serversWiped: FaultScenario = {
  actors: 2,
  async run(stage) {
    const { servers, hasSchema } = stage.world;
    await dismissIdleActors(stage);
    // A schema is recreated after the default TTL, which is 30 s for the regular actors.
    if (hasSchema) await stage.extra(undefined, { ttlMs: stage.ttlMs });
    await loseData(stage, () => servers.erase());
  },
};

/** The servers return to a backup that contains a lock released since, and lacks one acquired since. */
export const backupRestored: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, other] = stage.actors as [Actor, Actor];
    await dismissIdleActors(stage);
    // Keeps the session alive that the released lock belongs to.
    await stage.hold(holder, stage.key('kept'), { ttlMs: TTL_MS });
    const released = await stage.hold(holder, stage.key('released'), { ttlMs: TTL_MS });
    const restore = await stage.world.servers.backUp();
    await holder.release(released);
    await loseData(stage, restore);
    const successor = other.acquire(released.key, { ttlMs: stage.ttlMs, waitMs: 2 * RECOVERY_MS });
    await stage.expectServed(successor, RECOVERY_MS);
  },
};

async function loseData(stage: Stage, lose: () => Promise<void>): Promise<void> {
  const [holder, waiter] = stage.actors as [Actor, Actor];
  stage.mayOverlap = true;
  stage.mayRegress = stage.world.countsFences === true;
  let before = 0n;
  for (let n = 0; n < CYCLES; n++) before = await cycle(stage, holder);
  const lock = await stage.hold(holder, stage.key(), { ttlMs: TTL_MS });
  await holder.with('write', lock);
  const waiting = await stage.wait(waiter);
  await lose();
  stage.healed();
  await Promise.all([stage.expectRecovery(RECOVERY_MS, stage.allActors), expectLoss(stage, lock)]);
  if (stage.violations.length > 0) return;
  const after = await cycle(stage, holder);
  if (after <= before && stage.history.regressionWarnings.length === 0)
    stage.fail('I1', `fence ${after} followed ${before} without a warning`);
  await stage.expectServed(waiting, RECOVERY_MS);
}

/** Acquires and releases one key, and returns the fencing token. */
async function cycle(stage: Stage, actor: Actor): Promise<bigint> {
  const lock = await stage.hold(actor, stage.key('cycled'));
  await actor.release(lock);
  return stage.history.holdings.get(lock.id)?.fence ?? 0n;
}

/** Unlike the general check of I3, this does not trust renewals that the backend calls successful. */
async function expectLoss(stage: Stage, { id }: Attempt): Promise<void> {
  while (!stage.history.holdings.get(id)?.lost) {
    if (nowMs() > stage.healedMs + RECOVERY_MS) return stage.fail('I3', `${id} was never reported lost`);
    await sleep(20);
  }
}

/** Actors of earlier cases would otherwise notice the data loss during a later one. */
async function dismissIdleActors({ company, actors }: Stage): Promise<void> {
  const idle = (await company.alive).filter((actor) => !actors.includes(actor));
  await Promise.all(idle.map((actor) => actor.kill()));
}
