import { setTimeout as sleep } from 'node:timers/promises';
import type { Peer } from '../../../support/servers/zookeeper-ensemble.js';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { Stage } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** The time for three servers to detect an unresponsive leader and elect another. */
const ELECTION_MS = 6_000;
const RECONNECT_MS = 1_000;

/** Starts two actors on the three-member cluster. */
async function startActors(stage: Stage): Promise<[Actor, Actor]> {
  const { ensembleRoad } = stage.world.servers;
  const enter = async (): Promise<Actor> => stage.extra(await ensembleRoad?.call(stage.world.servers));
  return [await enter(), await enter()];
}

/** Pauses or kills the servers, alternating by run. Returns a function that restores them. */
async function takeDown(stage: Stage, servers: readonly Peer[]): Promise<() => Promise<unknown>> {
  const isFrozen = stage.run % 2 === 1;
  await Promise.all(servers.map((server) => (isFrozen ? server.freeze() : server.kill())));
  return () => Promise.all(servers.map((server) => (isFrozen ? server.thaw() : server.restart())));
}

export const minorityLost: FaultScenario = {
  actors: 0,
  variants: 4,
  async run(stage) {
    const quorum = await stage.world.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await startActors(stage);
    const { lock, waiting } = await stage.contend(holder, waiter);
    const isLeader = stage.run % 4 >= 2;
    const lost = isLeader ? await quorum.leader() : (await quorum.followers())[0]!;
    const heal = await takeDown(stage, [lost]);
    stage.healed();
    try {
      const limitMs = isLeader ? ELECTION_MS : RECONNECT_MS;
      await stage.expectRecovery(limitMs, [holder, waiter]);
      await holder.release(lock);
      stage.healed();
      await stage.expectServed(waiting, RECONNECT_MS);
    } finally {
      await heal();
      await quorum.untilUp();
    }
  },
};

export const majorityLost: FaultScenario = {
  actors: 0,
  variants: 2,
  async run(stage) {
    const quorum = await stage.world.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await startActors(stage);
    // The actors have just started, and their warm-up exceeds the safety margin of a short lease.
    const ttlMs = 5 * stage.ttlMs;
    await stage.beginSessions([holder], ttlMs);
    const lock = await stage.hold(holder, stage.key(), { ttlMs });
    await holder.with('write', lock);
    const waiting = await stage.wait(waiter);
    const heal = await takeDown(stage, quorum.servers.slice(1));
    const fromMs = nowMs();
    try {
      const attempt = waiter.acquire(stage.key('in vain'), { ttlMs: stage.ttlMs, waitMs: stage.ttlMs });
      // An isolated server keeps serving until it notices the loss of quorum.
      if (await attempt.granted) stage.fail('I6', 'a lock was granted without a majority');
      await sleep(Math.max(0, fromMs + 1.1 * ttlMs - nowMs()));
      if (await holder.with('check', lock))
        stage.fail('I3', 'the holder is told that it holds without a majority');
    } finally {
      await heal();
      await quorum.untilUp();
    }
    stage.healed();
    await stage.expectRecovery(2_000, [holder, waiter]);
    await stage.expectServed(waiting, 2_000);
  },
};

export const leaderMoved: FaultScenario = {
  actors: 0,
  async run(stage) {
    const [holder, waiter] = await startActors(stage);
    const { lock, waiting } = await stage.contend(holder, waiter);
    await sleep(stage.roll() * stage.ttlMs);
    await stage.world.servers.moveLeader?.();
    stage.healed();
    await stage.expectRecovery(RECONNECT_MS, [holder, waiter]);
    await holder.with('write', lock);
    if ((await holder.release(lock)) !== true)
      stage.failUnlessStarved(
        'I6',
        'the holder lost its lock by a change of leader',
        [holder],
        stage.healedMs,
      );
    stage.healed();
    await stage.expectServed(waiting, RECONNECT_MS);
  },
};

/** A waiter is partitioned while the events that it misses are compacted. */
export const historyCompacted: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    waiter.road.partition();
    await sleep(stage.roll() * 500);
    await holder.release(lock);
    await stage.world.servers.compact?.();
    waiter.road.cut();
    waiter.road.heal();
    stage.healed();
    await stage.expectServed(waiting, stage.takeOverMs);
    await stage.expectRecovery(RECONNECT_MS);
  },
};

export const sessionExpired: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    // The servers grant the key to the next waiter before the holder is notified.
    stage.mayOverlap = true;
    const { lock, waiting } = await stage.contend(holder, waiter);
    await holder.with('read', lock);
    await sleep(stage.roll() * stage.ttlMs);
    stage.healed();
    await holder.road.endSessions?.();
    await stage.expectServed(waiting, 1_000);
    await stage.expectRecovery(1_000);
    // etcd sends no notification of a revoked lease. The next renewal detects it.
    if (stage.world.kind === 'etcd') await sleep(stage.ttlMs / 2);
    if (await holder.with('check', lock))
      stage.fail('I3', 'the holder is told that it holds without a session');
    const isFenced = await stage.presentToken(waiter, waiting);
    if ((await holder.with('commit', lock)) && isFenced) stage.fail('I1', 'a stale write was accepted');
  },
};
