import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor } from '../actor.js';
import { nowMs } from '../monotonic.js';
import type { RunContext } from '../run-context.js';
import type { Voter } from '../topology.js';
import type { FaultScenario } from './scenario.js';

/** How long the first request to an unresponsive node is awaited. */
const NODE_TIMEOUT_MS = 250;
const RECONNECT_MS = 2_000;

/** Pauses or kills `count` random nodes, alternating by run. Returns a function that restores them. */
async function takeDown(ctx: RunContext, count: number): Promise<() => Promise<void>> {
  const voters = [...(ctx.topology.servers.voters ?? [])];
  const first = Math.floor(ctx.roll() * voters.length);
  const chosen = [...voters.slice(first), ...voters.slice(0, first)].slice(0, count);
  const isKilled = ctx.run % 2 === 1;
  const each = (change: (voter: Voter) => unknown): Promise<unknown> => Promise.all(chosen.map(change));
  await each((voter) => (isKilled ? voter.kill() : voter.freeze()));
  return async () => void (await each((voter) => (isKilled ? voter.restart() : voter.thaw())));
}

function minorityOf({ topology }: RunContext): number {
  return Math.ceil((topology.servers.voters?.length ?? 0) / 2) - 1;
}

/** Locks keep working without delay. */
export const minorityUnreachable: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    const heal = await takeDown(ctx, minorityOf(ctx));
    ctx.healed();
    await ctx.expectRecovery(2 * NODE_TIMEOUT_MS);
    await sleep(2 * ctx.ttlMs);
    const fromMs = nowMs();
    if (!(await holder.with('check', lock)))
      ctx.failUnlessStarved('I6', 'a minority that is away is a loss', [holder], ctx.healedMs);
    if ((await holder.release(lock)) !== true)
      ctx.failUnlessStarved('I8', 'it was not released without a minority', [holder], ctx.healedMs);
    await ctx.expectServed(waiting, NODE_TIMEOUT_MS + 100, fromMs);
    await heal();
    ctx.healed();
    await ctx.expectRecovery(RECONNECT_MS);
  },
};

/** No lock is granted, and the holder is notified in time. */
export const majorityUnreachable: FaultScenario = {
  actors: 3,
  variants: 2,
  async run(ctx) {
    const [holder, waiter, visitor] = ctx.actors as [Actor, Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await sleep((ctx.roll() * ctx.ttlMs) / 3);
    const heal = await takeDown(ctx, minorityOf(ctx) + 1);
    const tries = [0, 500].map((waitMs) =>
      visitor.acquire(ctx.key(`free${waitMs}`), { ttlMs: ctx.ttlMs, waitMs }),
    );
    for (const attempt of tries) {
      if (await attempt.granted) ctx.fail('I8', `${attempt.id} was granted by a minority`);
      else if (!/nodes are needed|not respond/.test(ctx.failureOf(attempt)))
        ctx.fail('I8', `${attempt.id} without a majority: ${ctx.failureOf(attempt)}`);
    }
    await sleep(1.2 * ctx.ttlMs);
    if (await holder.with('check', lock)) ctx.fail('I3', 'the lock is reported as held without a majority');
    await heal();
    ctx.healed();
    await ctx.expectRecovery(RECONNECT_MS);
    await ctx.expectServed(waiting, RECONNECT_MS);
  },
};

/** A node of the holder's majority loses its vote, which must not admit a second holder. */
export const nodeRestartsEmpty: FaultScenario = {
  actors: 0,
  variants: 2,
  async run(ctx) {
    const { voters = [], quarantiningNetwork } = ctx.topology.servers;
    if (!quarantiningNetwork) throw new Error('nobody here knows that a voter may forget');
    const network = (): Promise<Awaited<ReturnType<typeof quarantiningNetwork>>> =>
      quarantiningNetwork.call(ctx.topology.servers);
    const [holder, rival] = [await ctx.extra(await network()), await ctx.extra(await network())];
    ctx.healed();
    // By then, nodes restarted in earlier runs have left their quarantine.
    await ctx.expectRecovery(4_000, [holder]);
    const away = ctx.run % 2 === 0 ? voters.slice(0, minorityOf(ctx)) : [];
    for (const voter of away) voter.freeze();
    const lock = await ctx.hold(holder);
    for (const voter of away) voter.thaw();
    await holder.with('write', lock);
    const waiting = rival.acquire(ctx.key(), { ttlMs: ctx.ttlMs, waitMs: 30_000, turn: true });
    await voters.at(-1)?.restartEmpty();
    await holder.with('write', lock);
    await sleep(ctx.ttlMs);
    await holder.release(lock);
    ctx.healed();
    await ctx.expectServed(waiting, 1_000);
  },
};
