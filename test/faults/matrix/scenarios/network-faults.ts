import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { StoppedReply } from '../../../support/network/fault-proxy.js';
import type { Actor, Attempt } from '../actor.js';
import { nowMs } from '../monotonic.js';
import { within, type RunContext } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

const HERD = 50;
const STORM = 500;
/** Low enough for any server to respond within the call timeout. */
const STORM_CONCURRENCY = 10;
/** The maximum number of calls per handoff and process. */
const NOTIFIED_CALLS = 2;
const POLLED_CALLS = 4;
const RECONNECT_MS = 1_000;
/** This long after a heartbeat a queue entry is certainly alive; two heartbeats later it is not. */
const ALIVE_MS = 600;
/** By then a claim has been sent and has not timed out. */
const SENT_MS = 100;

export const holderPartitioned: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await holder.with('read', lock);
    // Latency exposes a lease that is counted from the response instead of the request.
    holder.network.slow({ latencyMs: 10 + ctx.roll() * 30, jitterMs: 0, sliceBytes: Infinity });
    await sleep(ctx.roll() * ctx.ttlMs);
    ctx.healed();
    holder.network.partition();
    await ctx.expectServed(waiting, ctx.takeOverMs);
    if (await holder.with('check', lock))
      ctx.fail('I3', 'a partitioned holder still reports the lock as held');
    const isFenced = await ctx.presentToken(waiter, waiting);
    if ((await holder.with('commit', lock)) && isFenced) ctx.fail('I1', 'a stale write was accepted');
    holder.network.heal();
    ctx.healed();
    await ctx.expectRecovery(ctx.ttlMs + 1_000);
  },
};

export const replyLost: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { network } = holder;
    const claim = network.loseReply('claim');
    // A long TTL exposes a client that does not recognize its own grant and waits for it to expire.
    const lock = holder.acquire(ctx.key(), { ttlMs: 3 * ctx.ttlMs, waitMs: 5_000 });
    await expectIntercepted(ctx, claim, 'a claim');
    const lostAtMs = nowMs();
    if (!(await lock.granted))
      return ctx.failRequest('I8', `a claim whose reply was lost: ${ctx.failureOf(lock)}`);
    ctx.checkDuration('I6', 'claim', nowMs() - lostAtMs, ctx.ttlMs, ctx.stolenMs([holder], lostAtMs));
    const waiting = await ctx.wait(waiter, ctx.key(), false);
    const renewalFromMs = nowMs();
    const renewal = network.loseReply('renew');
    await expectIntercepted(ctx, renewal, 'a renewal');
    await sleep(ctx.ttlMs);
    if (!(await holder.with('check', lock))) {
      // A starved holder cannot repeat the renewal in time, and is right to give the lease up.
      ctx.failUnlessStarved('I8', 'one lost reply of a renewal is a loss', [holder], renewalFromMs);
      ctx.healed();
      await holder.release(lock);
      return ctx.expectServed(waiting, 3 * ctx.ttlMs);
    }
    const release = network.loseReply('release');
    const answer = holder.release(lock);
    await expectIntercepted(ctx, release, 'a release');
    ctx.healed();
    // An unconfirmed release is also correct if reconnecting exceeds the call timeout.
    if (![true, 'LockUnavailableError'].includes(await answer))
      ctx.failLease('I8', `a release whose reply was lost: ${await answer}`, [holder]);
    await ctx.expectServed(waiting, ctx.ttlMs);
    // A retried release must not affect the next holder.
    await sleep(200);
    const outcome = await waiter.release(waiting);
    if (outcome === true) return;
    const text = `the next one's release came to ${outcome}: a release that was repeated may have taken its lock`;
    ctx.failUnlessStarved('I8', text, [waiter], ctx.healedMs);
  },
};

async function expectIntercepted(ctx: RunContext, { arrived }: StoppedReply, what: string): Promise<void> {
  const isIntercepted = await within(
    5_000,
    arrived.then(() => true),
  );
  if (!isIntercepted) ctx.missDeadline('I8', `${what} was never sent`);
}

export const connectionCut: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await sleep((ctx.roll() * ctx.ttlMs) / 3);
    if (ctx.run % 2 === 0) for (const { network } of [holder, waiter]) network.cut();
    else await ctx.topology.servers.disconnectAll();
    ctx.healed();
    await ctx.expectRecovery(1_000);
    const fromMs = ctx.healedMs;
    if (!(await holder.with('check', lock)))
      ctx.failUnlessStarved('I6', 'a cut connection is a loss', [holder], fromMs);
    if ((await holder.release(lock)) !== true)
      ctx.failUnlessStarved('I6', 'it was not released after a cut', [holder], fromMs);
    await ctx.expectServed(waiting, 1_000, nowMs());
  },
};

export const notificationsDead: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    ctx.wakeUpMs = 1_000;
    // A waiter also retries when the holder's lease would expire, so a short TTL hides one that does not poll.
    const lock = await ctx.hold(holder, ctx.key(), { ttlMs: 3 * ctx.ttlMs });
    await holder.with('write', lock);
    const waiting = await ctx.wait(waiter);
    waiter.network.dropNotifications();
    if (ctx.run % 2 === 1) {
      waiter.network.cut();
      await sleep(ctx.roll() * RECONNECT_MS);
    }
    await holder.release(lock);
    ctx.healed();
    await ctx.expectServed(waiting, 1_000);
    waiter.network.heal();
  },
};

export const poolerBetween: FaultScenario = {
  actors: 1,
  variants: 2,
  async run(ctx) {
    const { servers } = ctx.topology;
    const [direct] = ctx.actors as [Actor];
    ctx.wakeUpMs = 1_000;
    const behindIt = async (): Promise<Actor> => ctx.extra(await servers.pooledNetwork?.());
    const [holder, waiter] = [await behindIt(), await behindIt()];
    if (ctx.history.warnings.filter((text) => /pooler/.test(text)).length !== 2)
      ctx.fail('I8', 'it was not told once each that waiting falls back to polling');
    const { lock, waiting } = await ctx.contend(holder, waiter);
    const last = await ctx.wait(direct);
    if (ctx.run % 2 === 1) await servers.disconnectAll();
    ctx.healed();
    await ctx.expectRecovery(1_000, [holder, waiter, direct]);
    await holder.with('write', lock);
    if ((await holder.release(lock)) !== true)
      ctx.failUnlessStarved('I6', 'it was not released', [direct], ctx.healedMs);
    ctx.healed();
    await ctx.expectServed(waiting, 1_000);
    await ctx.expectServed(last, 2_000);
  },
};

export const slowBytes: FaultScenario = {
  actors: 3,
  async run(ctx) {
    for (const { network } of ctx.actors)
      network.slow({
        latencyMs: ctx.roll() * 15,
        jitterMs: ctx.roll() * 15,
        sliceBytes: 16 + Math.floor(ctx.roll() * 64),
      });
    const untilMs = nowMs() + 1.5 * ctx.ttlMs;
    const work = async (actor: Actor): Promise<void> => {
      while (nowMs() < untilMs)
        await actor.acquire(ctx.key(), { ttlMs: ctx.ttlMs, waitMs: 5_000, turn: true }).granted;
    };
    // Network latency may delay wake-ups arbitrarily.
    ctx.wakeUpMs = Infinity;
    await Promise.all(ctx.actors.map(work));
    for (const { network } of ctx.actors) network.heal();
  },
};

export const grantLate: FaultScenario = {
  actors: 2,
  variants: 3,
  async run(ctx) {
    const variant = ctx.isOurs ? ctx.run % 3 : 1;
    if (variant === 0 && ctx.topology.servers.resp2Network) await messageLate(ctx);
    else await replyLate(ctx, variant === 2);
    ctx.healed();
    await ctx.expectRecovery(ctx.ttlMs + 1_000);
  },
};

/**
 * Delivers the response to a claim after another client has acquired the key.
 *
 * @param isFrozen pauses the client with the response unread, so that no call timeout precedes it
 */
async function replyLate(ctx: RunContext, isFrozen: boolean): Promise<void> {
  const [late, next] = ctx.actors as [Actor, Actor];
  late.network.holdReplies();
  const attempt = late.acquire(ctx.key(), { ttlMs: ctx.ttlMs, waitMs: 0 });
  if (isFrozen) {
    await sleep(SENT_MS);
    late.freeze();
    late.network.heal();
  }
  await sleep(ctx.ttlMs * (1 + ctx.roll() / 2));
  const lock = await ctx.hold(next);
  await next.with('read', lock);
  late.network.heal();
  late.thaw();
  const isGranted = await within(5_000, attempt.granted);
  if (isGranted === undefined) ctx.missDeadline('I8', `${attempt.id} was not answered`);
  if (isGranted && (await late.with('write', attempt)))
    ctx.fail('I1', 'a lease was granted after its end, and written under');
  await next.with('commit', lock);
  if ((await next.release(lock)) !== true)
    ctx.failUnlessStarved('I8', 'the lock of the next one was not released', [next], ctx.startMs);
}

/** Delivers a handoff notification after another client has acquired the key and the waiter has requeued. */
async function messageLate(ctx: RunContext): Promise<void> {
  const [holder, next] = ctx.actors as [Actor, Actor];
  const late = await ctx.extra(await ctx.topology.servers.resp2Network?.());
  const lock = await ctx.hold(holder);
  const waiting = await ctx.wait(late, ctx.key(), false);
  const queued = await ctx.wait(next, ctx.key(), false);
  late.network.holdMessages?.();
  late.freeze();
  await sleep(ALIVE_MS);
  await holder.release(lock);
  if (!(await within(5_000, queued.granted)))
    return ctx.failRequest('I6', `the next one was not served: ${ctx.failureOf(queued)}`);
  await next.with('read', queued);
  ctx.measure('late messages', late.network.messagesHeld ?? 0);
  late.thaw();
  await until(async () => ((await next.inspect(ctx.key()))?.waiting ?? 0) > 0, 'the place is taken anew');
  await sleep(50);
  late.network.heal();
  await sleep(ctx.roll() * 200);
  await next.with('commit', queued);
  ctx.healed();
  if ((await next.release(queued)) !== true)
    ctx.failUnlessStarved('I8', 'the lock of the next one was not released', [next], ctx.startMs);
  await ctx.expectServed(waiting, 1_000);
  await late.release(waiting);
}

export const herdAndStorm: FaultScenario = {
  actors: 4,
  async run(ctx) {
    const { actors, topology } = ctx;
    const [holder] = actors as [Actor];
    const key = ctx.key('herd');
    const lock = await ctx.hold(holder, key);
    const options = { ttlMs: 2 * ctx.ttlMs, waitMs: 20_000, turn: true };
    const herd = actors.flatMap((actor) => Array.from({ length: HERD }, () => actor.acquire(key, options)));
    await sleep(300);
    const before = await topology.servers.requests();
    const freedMs = nowMs();
    await holder.release(lock);
    const served = await Promise.all(herd.map(({ granted }) => within(20_000, granted)));
    const missing = served.filter((isServed) => !isServed).length;
    const unserved = herd.find((_, at) => !served[at]);
    // CPU starvation slows each of hundreds of handoffs.
    if (unserved) {
      const text = `${missing} of ${herd.length} were not served: ${ctx.failureOf(unserved)}`;
      ctx.failUnlessStarved('I4', text, actors, freedMs);
    }
    const perHandOff = ((await topology.servers.requests()) - before) / herd.length;
    ctx.measure('calls a hand-off', perHandOff);
    const perProcess = topology.isPolled ? POLLED_CALLS : NOTIFIED_CALLS;
    // Slow handoffs add heartbeats and polls.
    if (perHandOff > perProcess * actors.length) ctx.missDeadline('I4', `${perHandOff} calls a hand-off`);

    const names = Array.from({ length: STORM }, (_, n) => ctx.key(`storm${n}`));
    const leases: Attempt[] = [];
    const worker = async (): Promise<void> => {
      for (let name = names.pop(); name !== undefined; name = names.pop()) {
        const attempt = holder.acquire(name, { ttlMs: 3 * ctx.ttlMs, waitMs: 5_000 });
        if (!(await attempt.granted)) ctx.failRequest('I6', ctx.failureOf(attempt));
        leases.push(attempt);
      }
    };
    await Promise.all(Array.from({ length: STORM_CONCURRENCY }, worker));
    holder.network.cut();
    ctx.healed();
    await ctx.expectRecovery(3_000, [holder]);
    const kept = await Promise.all(leases.map((lease) => holder.release(lease)));
    // An unconfirmed release is not a lost lock.
    const lost = kept.filter((answer) => answer === false).length;
    const text = `${lost} of ${STORM} leases did not outlive a reconnection`;
    if (lost > 0) ctx.failUnlessStarved('I6', text, [holder], ctx.healedMs);
  },
};
