import { setTimeout as sleep } from 'node:timers/promises';
import type { Peer } from '../../../support/servers/zookeeper-ensemble.js';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { RunContext } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** The time for three servers to detect an unresponsive leader and elect another. */
const ELECTION_MS = 6_000;
/** If the old primary is paused rather than dead, MongoDB confirms no majority write for this long after the election. */
const PAUSED_PRIMARY_MS = 10_000;
const RECONNECT_MS = 1_000;

/** Starts two actors on the three-member cluster. */
async function startActors(ctx: RunContext): Promise<[Actor, Actor]> {
  const { ensembleNetwork } = ctx.topology.servers;
  const enter = async (): Promise<Actor> => ctx.extra(await ensembleNetwork?.call(ctx.topology.servers));
  return [await enter(), await enter()];
}

/** Runs alternate between pausing and killing. */
const pausesServers = (ctx: RunContext): boolean => ctx.run % 2 === 1;

/** Pauses or kills the servers. Returns a function that restores them. */
async function takeDown(ctx: RunContext, servers: readonly Peer[]): Promise<() => Promise<unknown>> {
  const isFrozen = pausesServers(ctx);
  await Promise.all(servers.map((server) => (isFrozen ? server.freeze() : server.kill())));
  return () => Promise.all(servers.map((server) => (isFrozen ? server.thaw() : server.restart())));
}

export const minorityLost: FaultScenario = {
  actors: 0,
  variants: 4,
  async run(ctx) {
    const quorum = await ctx.topology.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await startActors(ctx);
    const { lock, waiting } = await ctx.contend(holder, waiter);
    const isLeader = ctx.run % 4 >= 2;
    const lost = isLeader ? await quorum.leader() : (await quorum.followers())[0]!;
    const heal = await takeDown(ctx, [lost]);
    ctx.healed();
    try {
      const isMongodb = ctx.topology.letter === 'G';
      const electionMs = ELECTION_MS + (isMongodb && pausesServers(ctx) ? PAUSED_PRIMARY_MS : 0);
      const limitMs = isLeader ? electionMs : RECONNECT_MS;
      await ctx.expectRecovery(limitMs, [holder, waiter]);
      await holder.release(lock);
      ctx.healed();
      await ctx.expectServed(waiting, RECONNECT_MS);
    } finally {
      await heal();
      await quorum.untilUp();
    }
  },
};

export const majorityLost: FaultScenario = {
  actors: 0,
  variants: 2,
  async run(ctx) {
    const quorum = await ctx.topology.servers.ensemble?.();
    if (!quorum) throw new Error('there is no quorum to lose');
    const [holder, waiter] = await startActors(ctx);
    // The actors have just started, and their warm-up exceeds the safety margin of a short lease.
    const ttlMs = 5 * ctx.ttlMs;
    await ctx.beginSessions([holder], ttlMs);
    const lock = await ctx.hold(holder, ctx.key(), { ttlMs });
    await holder.with('write', lock);
    const waiting = await ctx.wait(waiter);
    const heal = await takeDown(ctx, quorum.servers.slice(1));
    const fromMs = nowMs();
    try {
      const attempt = waiter.acquire(ctx.key('in vain'), { ttlMs: ctx.ttlMs, waitMs: ctx.ttlMs });
      // An isolated server keeps serving until it notices the loss of quorum.
      if (await attempt.granted) ctx.fail('I6', 'a lock was granted without a majority');
      await sleep(Math.max(0, fromMs + 1.1 * ttlMs - nowMs()));
      if (await holder.with('check', lock)) ctx.fail('I3', 'the lock is reported as held without a majority');
    } finally {
      await heal();
      await quorum.untilUp();
    }
    ctx.healed();
    await ctx.expectRecovery(2_000, [holder, waiter]);
    await ctx.expectServed(waiting, 2_000);
  },
};

export const leaderMoved: FaultScenario = {
  actors: 0,
  async run(ctx) {
    const [holder, waiter] = await startActors(ctx);
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await sleep(ctx.roll() * ctx.ttlMs);
    await ctx.topology.servers.moveLeader?.();
    ctx.healed();
    await ctx.expectRecovery(RECONNECT_MS, [holder, waiter]);
    await holder.with('write', lock);
    if ((await holder.release(lock)) !== true)
      ctx.failUnlessStarved('I6', 'the holder lost its lock by a change of leader', [holder], ctx.healedMs);
    ctx.healed();
    await ctx.expectServed(waiting, RECONNECT_MS);
  },
};

/** A waiter is partitioned while the events that it misses are compacted. */
export const historyCompacted: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    waiter.network.partition();
    await sleep(ctx.roll() * 500);
    await holder.release(lock);
    await ctx.topology.servers.compact?.();
    waiter.network.cut();
    waiter.network.heal();
    ctx.healed();
    await ctx.expectServed(waiting, ctx.takeOverMs);
    await ctx.expectRecovery(RECONNECT_MS);
  },
};

export const sessionExpired: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    // The servers grant the key to the next waiter before the holder is notified.
    ctx.mayOverlap = true;
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await holder.with('read', lock);
    await sleep(ctx.roll() * ctx.ttlMs);
    ctx.healed();
    await holder.network.endSessions?.();
    await ctx.expectServed(waiting, 1_000);
    await ctx.expectRecovery(1_000);
    // etcd sends no notification of a revoked lease. The next renewal detects it.
    if (ctx.topology.kind === 'etcd') await sleep(ctx.ttlMs / 2);
    // The notification may be late. A lease that outlives its TTL is caught by the general check of I3.
    if (await holder.with('check', lock))
      ctx.missDeadline('I3', 'the lock is reported as held without a session');
    const isFenced = await ctx.presentToken(waiter, waiting);
    if ((await holder.with('commit', lock)) && isFenced) ctx.fail('I1', 'a stale write was accepted');
  },
};
