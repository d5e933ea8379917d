import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { Stage } from '../stage.js';
import type { Voter } from '../world.js';
import type { Play } from './play.js';

/** The first question to one that hangs is waited for so long. */
const NODE_TIMEOUT_MS = 250;
const RECONNECT_MS = 2_000;

/** So many of them, anywhere in the list; frozen and killed in turn. */
async function harm(stage: Stage, count: number): Promise<() => Promise<void>> {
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

/** All goes on, at once. */
export const minorityAway: Play = {
  actors: 2,
  variants: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.scene(holder, waiter);
    const heal = await harm(stage, minorityOf(stage));
    stage.healed();
    await stage.recover(2 * NODE_TIMEOUT_MS);
    await sleep(2 * stage.ttlMs);
    const fromMs = nowMs();
    if (!(await holder.with('check', lock)))
      stage.blameUnlessStarved('I6', 'a minority that is away is a loss', [holder], stage.healedMs);
    if ((await holder.release(lock)) !== true)
      stage.blameUnlessStarved('I8', 'it was not released without a minority', [holder], stage.healedMs);
    await stage.served(waiting, NODE_TIMEOUT_MS + 100, fromMs);
    await heal();
    stage.healed();
    await stage.recover(RECONNECT_MS);
  },
};

/** Nobody is granted, and the holder is told in time. */
export const majorityAway: Play = {
  actors: 3,
  variants: 2,
  async act(stage) {
    const [holder, waiter, visitor] = stage.actors as [Actor, Actor, Actor];
    const { lock, waiting } = await stage.scene(holder, waiter);
    await sleep((stage.roll() * stage.ttlMs) / 3);
    const heal = await harm(stage, minorityOf(stage) + 1);
    const tries = [0, 500].map((waitMs) =>
      visitor.acquire(stage.key(`free${waitMs}`), { ttlMs: stage.ttlMs, waitMs }),
    );
    for (const attempt of tries) {
      if (await attempt.granted) stage.blame('I8', `${attempt.id} was granted by a minority`);
      else if (!/nodes are needed|not respond/.test(stage.whyNot(attempt)))
        stage.blame('I8', `${attempt.id} without a majority: ${stage.whyNot(attempt)}`);
    }
    await sleep(1.2 * stage.ttlMs);
    if (await holder.with('check', lock)) stage.blame('I3', 'it is told that it holds without a majority');
    await heal();
    stage.healed();
    await stage.recover(RECONNECT_MS);
    await stage.served(waiting, RECONNECT_MS);
  },
};

/** One that was needed for the majority forgets its vote, and nobody else gets in by that. */
export const voterForgets: Play = {
  actors: 0,
  variants: 2,
  async act(stage) {
    const { voters = [], wary } = stage.world.servers;
    if (!wary) throw new Error('nobody here knows that a voter may forget');
    const road = (): Promise<Awaited<ReturnType<typeof wary>>> => wary.call(stage.world.servers);
    const [holder, rival] = [await stage.extra(await road()), await stage.extra(await road())];
    stage.healed();
    // those who were restarted before vote again by then
    await stage.recover(4_000, [holder]);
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
    await stage.served(waiting, 1_000);
  },
};
