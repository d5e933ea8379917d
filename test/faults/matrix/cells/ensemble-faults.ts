import { setTimeout as sleep } from 'node:timers/promises';
import type { Peer } from '../../../support/servers/zookeeper-ensemble.js';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { Stage } from '../stage.js';
import type { Play } from './play.js';

/** For three servers to notice that one is silent, and to agree on another leader. */
const ELECTION_MS = 6_000;
const RECONNECT_MS = 1_000;

/** Two who lock on three servers. */
async function cast(stage: Stage): Promise<[Actor, Actor]> {
  const { ensembleRoad } = stage.world.servers;
  const enter = async (): Promise<Actor> => stage.extra(await ensembleRoad?.call(stage.world.servers));
  return [await enter(), await enter()];
}

/** Every other time they are frozen, not dead. */
async function strike(stage: Stage, servers: readonly Peer[]): Promise<() => Promise<unknown>> {
  const isFrozen = stage.run % 2 === 1;
  await Promise.all(servers.map((server) => (isFrozen ? server.freeze() : server.kill())));
  return () => Promise.all(servers.map((server) => (isFrozen ? server.thaw() : server.restart())));
}

export const minorityLost: Play = {
  actors: 0,
  variants: 4,
  async act(stage) {
    const quorum = await stage.world.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await cast(stage);
    const { lock, waiting } = await stage.scene(holder, waiter);
    const isLeader = stage.run % 4 >= 2;
    const lost = isLeader ? await quorum.leader() : (await quorum.followers())[0]!;
    const heal = await strike(stage, [lost]);
    stage.healed();
    try {
      const limitMs = isLeader ? ELECTION_MS : RECONNECT_MS;
      await stage.recover(limitMs, [holder, waiter]);
      await holder.release(lock);
      stage.healed();
      await stage.served(waiting, RECONNECT_MS);
    } finally {
      await heal();
      await quorum.untilUp();
    }
  },
};

export const majorityLost: Play = {
  actors: 0,
  variants: 2,
  async act(stage) {
    const quorum = await stage.world.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await cast(stage);
    // they have just started, and what they do for the first time takes them longer than the margin of a short lease
    const ttlMs = 5 * stage.ttlMs;
    await stage.beginSessions([holder], ttlMs);
    const lock = await stage.hold(holder, stage.key(), { ttlMs });
    await holder.with('write', lock);
    const waiting = await stage.wait(waiter);
    const heal = await strike(stage, quorum.servers.slice(1));
    const fromMs = nowMs();
    try {
      const attempt = waiter.acquire(stage.key('in vain'), { ttlMs: stage.ttlMs, waitMs: stage.ttlMs });
      // a server that is alone goes on for as long as it takes to notice
      if (await attempt.granted) stage.blame('I6', 'a lock was granted without a majority');
      await sleep(Math.max(0, fromMs + 1.1 * ttlMs - nowMs()));
      if (await holder.with('check', lock))
        stage.blame('I3', 'the holder is told that it holds without a majority');
    } finally {
      await heal();
      await quorum.untilUp();
    }
    stage.healed();
    await stage.recover(2_000, [holder, waiter]);
    await stage.served(waiting, 2_000);
  },
};

export const leaderMoved: Play = {
  actors: 0,
  async act(stage) {
    const [holder, waiter] = await cast(stage);
    const { lock, waiting } = await stage.scene(holder, waiter);
    await sleep(stage.roll() * stage.ttlMs);
    await stage.world.servers.moveLeader?.();
    stage.healed();
    await stage.recover(RECONNECT_MS, [holder, waiter]);
    await holder.with('write', lock);
    if ((await holder.release(lock)) !== true)
      stage.blameUnlessStarved(
        'I6',
        'the holder lost its lock by a change of leader',
        [holder],
        stage.healedMs,
      );
    stage.healed();
    await stage.served(waiting, RECONNECT_MS);
  },
};

/** Whoever waits hears nothing for a while, and what it missed cannot be told any more. */
export const pastForgotten: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.scene(holder, waiter);
    waiter.road.silence();
    await sleep(stage.roll() * 500);
    await holder.release(lock);
    await stage.world.servers.forgetThePast?.();
    waiter.road.cut();
    waiter.road.mend();
    stage.healed();
    await stage.served(waiting, stage.takeOverMs);
    await stage.recover(RECONNECT_MS);
  },
};

export const sessionExpired: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    // the servers give the key on at once, and then tell
    stage.mayBeDouble = true;
    const { lock, waiting } = await stage.scene(holder, waiter);
    await holder.with('read', lock);
    await sleep(stage.roll() * stage.ttlMs);
    stage.healed();
    await holder.road.endSessions?.();
    await stage.served(waiting, 1_000);
    await stage.recover(1_000);
    // etcd tells nobody of a lease that was revoked: the next renewal finds it out
    if (stage.world.kind === 'etcd') await sleep(stage.ttlMs / 2);
    if (await holder.with('check', lock))
      stage.blame('I3', 'the holder is told that it holds without a session');
    const isFenced = await stage.presentToken(waiter, waiting);
    if ((await holder.with('commit', lock)) && isFenced) stage.blame('I1', 'a stale write was accepted');
  },
};
