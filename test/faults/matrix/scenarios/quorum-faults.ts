import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { Stage } from '../run-context.js';
import type { Voter } from '../topology.js';
import type { FaultScenario } from './scenario.js';

/** How long the first request to an unresponsive node is awaited. */
const NODE_TIMEOUT_MS = 250;
const RECONNECT_MS = 2_000;

/** Pauses or kills `count` random nodes, alternating by run. Returns a function that restores them. */
async function takeDown(stage: Stage, count: number): Promise<() => Promise<void>> {
  const voters = [...(stage.world.servers.voters ?? [])];
  const first = Math.floor(stage.roll() * voters.length);
  const chosen = [...voters.slice(first), ...voters.slice(0, first)].slice(0, count);
  const isKilled = stage.run % 2 === 1;
  const each = (change: (voter: Voter) => unknown): Promise<unknown> => Promise.all(chosen.map(change));
  await each((voter) => (isKilled ? voter.kill() : voter.freeze()));
  return async () => void (await each((voter) => (isKilled ? voter.restart() : voter.thaw())));
}

function minorityOf({ world }: Stage): number {
  return Math.ceil((world.servers.voters?.length ?? 0) / 2) - 1;
}

/** Locks keep working without delay. */
export const minorityUnreachable: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    const heal = await takeDown(stage, minorityOf(stage));
    stage.healed();
    await stage.expectRecovery(2 * NODE_TIMEOUT_MS);
    await sleep(2 * stage.ttlMs);
    const fromMs = nowMs();
    if (!(await holder.with('check', lock)))
      stage.failUnlessStarved('I6', 'a minority that is away is a loss', [holder], stage.healedMs);
    if ((await holder.release(lock)) !== true)
      stage.failUnlessStarved('I8', 'it was not released without a minority', [holder], stage.healedMs);
    await stage.expectServed(waiting, NODE_TIMEOUT_MS + 100, fromMs);
    await heal();
    stage.healed();
    await stage.expectRecovery(RECONNECT_MS);
  },
};

/** No lock is granted, and the holder is notified in time. */
export const majorityUnreachable: FaultScenario = {
  actors: 3,
  variants: 2,
  async run(stage) {
    const [holder, waiter, visitor] = stage.actors as [Actor, Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await sleep((stage.roll() * stage.ttlMs) / 3);
    const heal = await takeDown(stage, minorityOf(stage) + 1);
    const tries = [0, 500].map((waitMs) =>
      visitor.acquire(stage.key(`free${waitMs}`), { ttlMs: stage.ttlMs, waitMs }),
    );
    for (const attempt of tries) {
      if (await attempt.granted) stage.fail('I8', `${attempt.id} was granted by a minority`);
      else if (!/nodes are needed|not respond/.test(stage.failureOf(attempt)))
        stage.fail('I8', `${attempt.id} without a majority: ${stage.failureOf(attempt)}`);
    }
    await sleep(1.2 * stage.ttlMs);
    if (await holder.with('check', lock)) stage.fail('I3', 'it is told that it holds without a majority');
    await heal();
    stage.healed();
    await stage.expectRecovery(RECONNECT_MS);
    await stage.expectServed(waiting, RECONNECT_MS);
  },
};

/** A node of the holder's majority loses its vote, which must not admit a second holder. */
export const nodeRestartsEmpty: FaultScenario = {
  actors: 0,
  variants: 2,
  async run(stage) {
    const { voters = [], quarantiningNetwork } = stage.world.servers;
    if (!quarantiningNetwork) throw new Error('nobody here knows that a voter may forget');
    const road = (): Promise<Awaited<ReturnType<typeof quarantiningNetwork>>> =>
      quarantiningNetwork.call(stage.world.servers);
    const [holder, rival] = [await stage.extra(await road()), await stage.extra(await road())];
    stage.healed();
    // By then, nodes restarted in earlier runs have left their quarantine.
    await stage.expectRecovery(4_000, [holder]);
    const away = stage.run % 2 === 0 ? voters.slice(0, minorityOf(stage)) : [];
    for (const voter of away) voter.freeze();
    const lock = await stage.hold(holder);
    for (const voter of away) voter.thaw();
    await holder.with('write', lock);
    const waiting = rival.acquire(stage.key(), { ttlMs: stage.ttlMs, waitMs: 30_000, turn: true });
    await voters.at(-1)?.restartEmpty();
    await holder.with('write', lock);
    await sleep(stage.ttlMs);
    await holder.release(lock);
    stage.healed();
    await stage.expectServed(waiting, 1_000);
  },
};
