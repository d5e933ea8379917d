import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { Actor, Attempt } from '../actor.js';
import type { Burst } from '../actor-app.js';
import { nowMs } from '../monotonic.js';
import { RESULT, UNREPORTED } from '../library-adapter.js';
import { within, type RunContext } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** How long the server waits for a heartbeat from the head of a wait queue. */
const SILENCE_MS = 1_000;
const KEY_COUNT = 100;
/** More calls than any server handles within one TTL. */
const BURST = 10_000;
/** Three MongoDB members on two cores serve about 100 calls per second, and their speed is not under test. */
const BURST_WAIT_MS = 400_000;
const TURN_WAIT_MS = 100_000;
const KEPT = 20;
/** The number of callers per process that use local handoff. */
const TURNS = 30;
const LONG_TTL_MS = 10_000;
const BLOCKED_TTL_MS = 60_000;
/** Out of 20,000 requests. One server gets 256 of a process at a time, but others proceed while it is starved. */
const MAX_AHEAD_OF_RENEWAL = 5_000;

export const holderKilled: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { waiting } = await ctx.contend(holder, waiter);
    await sleep(ctx.roll() * ctx.ttlMs);
    ctx.healed();
    await holder.kill();
    await ctx.expectServed(waiting, ctx.takeOverMs);
  },
};

export const holderFrozen: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    await holder.with('read', lock);
    const work = holder.guard(ctx.key('guarded'), ctx.ttlMs, 3.5 * ctx.ttlMs);
    await sleep(100 + ctx.roll() * ctx.ttlMs);
    ctx.healed();
    holder.freeze();
    await sleep(ctx.ttlMs);
    if (!ctx.topology.isOneProcess) await ctx.expectServed(waiting, ctx.takeOverMs);
    else await sleep(ctx.roll() * ctx.ttlMs);
    const isFenced = !ctx.topology.isOneProcess && (await ctx.presentToken(waiter, waiting));
    // Sent before the process resumes, so that they run first.
    const check = holder.with('check', lock);
    const stale = holder.with('commit', lock);
    if (ctx.topology.isOneProcess) ctx.healed();
    holder.thaw();
    if (await check) ctx.fail('I3', 'the first check after the freeze says that it is held');
    if ((await stale) && isFenced) ctx.fail('I1', 'a stale write was accepted');
    if (ctx.topology.isOneProcess) await ctx.expectServed(waiting, ctx.takeOverMs);
    if ((await holder.release(lock)) === true) ctx.fail('I8', 'a lock that was lost was released with true');
    const result = await work;
    if (result !== RESULT) ctx.failRequest('I8', `guarded work that was done came to ${String(result)}`);
  },
};

export const loopBlocked: FaultScenario = {
  actors: 2,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    const { lock, waiting } = await ctx.contend(holder, waiter);
    const unchecked = await ctx.contend(holder, waiter, ctx.key('unchecked'));
    await holder.with('read', lock);
    await sleep(ctx.roll() * ctx.ttlMs);
    if (!ctx.topology.isOneProcess) ctx.healed();
    const held = await holder.block(lock, unchecked.lock, ctx.ttlMs * (1.1 + ctx.roll() / 2));
    if (held) ctx.fail('I3', 'the first check after the work says that it is held');
    if (ctx.topology.isOneProcess) ctx.healed();
    await holder.with('commit', lock);
    await ctx.expectServed(waiting, ctx.takeOverMs);
    await ctx.expectServed(unchecked.waiting, ctx.takeOverMs);
    if (ctx.isOurs && ctx.history.holdings.get(unchecked.lock.id)?.lossReports !== 1)
      ctx.fail('I10', 'a lock that was released after its ttl was not reported as lost');
  },
};

export const waiterGone: FaultScenario = {
  actors: 3,
  variants: 2,
  async run(ctx) {
    if (ctx.topology.isOneProcess || ctx.run % 2 === 0) await abortAtTheGrant(ctx);
    else await killAtTheGrant(ctx);
  },
};

/** Sets up a holder and two waiters, of which the first will leave at about the moment of its grant. */
async function queueTwoWaiters(ctx: RunContext): Promise<[Attempt, Attempt, Attempt]> {
  const [holder, first, second] = ctx.actors as [Actor, Actor, Actor];
  const lock = await ctx.hold(holder);
  const leaving = await ctx.wait(first, ctx.key(), false);
  return [lock, leaving, await ctx.wait(second)];
}

async function abortAtTheGrant(ctx: RunContext): Promise<void> {
  const [holder, first] = ctx.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await queueTwoWaiters(ctx);
  const headStartMs = (ctx.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.abort(leaving)),
  ]);
  const fromMs = nowMs();
  if (await within(5_000, leaving.granted)) await first.release(leaving);
  await ctx.expectServed(waiting, 1_000, fromMs);
}

async function killAtTheGrant(ctx: RunContext): Promise<void> {
  const [holder, first] = ctx.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await queueTwoWaiters(ctx);
  const headStartMs = (ctx.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.kill()),
  ]);
  const diedMs = nowMs();
  const successor = (await holder.inspect(leaving.key))?.holder;
  const deadUntilMs = diedMs + (successor === first.name ? ctx.ttlMs : SILENCE_MS);
  ctx.freeFrom.set(leaving.key, deadUntilMs);
  const limitMs = 1_000 + (ctx.topology.lateMs ?? 0);
  await ctx.expectServed(waiting, limitMs, successor === first.name ? deadUntilMs : diedMs);
}

export const closed: FaultScenario = {
  actors: 1,
  async run(ctx) {
    const [neighbour] = ctx.actors as [Actor];
    const leaver = ctx.topology.isOneProcess ? neighbour : await ctx.extra();
    const names = (stem: string): string[] =>
      Array.from({ length: KEY_COUNT }, (_, n) => ctx.key(`${stem}${n}`));
    const [own, foreign] = [names('own'), names('foreign')];
    const kept = await Promise.all(foreign.map((key) => ctx.hold(neighbour, key)));
    await Promise.all(own.map((key) => ctx.hold(leaver, key)));
    const waits = foreign.map((key) => leaver.acquire(key, { ttlMs: ctx.ttlMs, waitMs: 20_000 }));
    await sleep(100 + ctx.roll() * 100);
    const fromMs = nowMs();
    await leaver.send({ do: 'close' });
    ctx.checkDuration('I6', 'close', nowMs() - fromMs, 1_000, ctx.stolenMs([leaver], fromMs));
    const answers = await Promise.all(waits.map(({ granted }) => granted));
    for (const [at, lock] of kept.entries()) {
      if (!answers[at]) continue;
      if (await neighbour.with('check', lock))
        ctx.fail('I8', 'a waiter got its lock, though the application closed');
      else ctx.missDeadline('I8', `${lock.id} expired before its waiter closed`);
    }
    let left: Readonly<Record<string, number>> = {};
    // One socket belongs to the guarded resource.
    const isClean = async (): Promise<boolean> => {
      left = await leaver.count();
      return !left['held'] && !left['waiting'] && !left['owed'] && (left['sockets'] ?? 0) <= 1;
    };
    while (!(await isClean()) && nowMs() < fromMs + 1_000 + ctx.stolenMs([leaver], fromMs)) await sleep(10);
    if (!(await isClean())) ctx.missDeadline('I5', `a second after close(): ${JSON.stringify(left)}`);
    if (ctx.topology.isOneProcess) return leaver.kill();
    const onServer = (await ctx.topology.leftovers(`${ctx.stem}:own`)).length;
    // A release that times out leaves its key to expire.
    if (onServer > 0) ctx.missDeadline('I5', `${onServer} keys are left of an application that closed`);
    await Promise.all(kept.map((lock) => neighbour.release(lock)));
  },
};

export const burst: FaultScenario = {
  actors: 2,
  limitMs: BURST_WAIT_MS + 20_000,
  async run(ctx) {
    const [holder, waiter] = ctx.actors as [Actor, Actor];
    // Short leases force frequent renewals. In memory none can run, because the burst takes one event-loop tick.
    const ttlsMs = ctx.topology.isOneProcess ? [BLOCKED_TTL_MS] : [ctx.ttlMs, LONG_TTL_MS];
    const holdAll = Array.from({ length: KEPT }, (_, n) =>
      ctx.hold(holder, ctx.key(`kept${n}`), { ttlMs: ttlsMs[n % ttlsMs.length] ?? ctx.ttlMs }),
    );
    const kept = await Promise.all(holdAll);
    const fromMs = nowMs();
    const key = `${UNREPORTED}${ctx.stem}:`;
    const asked = { do: 'burst', key, calls: BURST, waitMs: BURST_WAIT_MS } as const;
    const { outcomes, renewals, mostBefore } = (await holder.send(asked)) as Burst;
    ctx.measure('burst', nowMs() - fromMs);
    ctx.measure('renewals', renewals);
    ctx.measure('before a renewal', mostBefore);
    if (outcomes[RESULT] !== BURST)
      ctx.failRequest('I8', `${BURST} calls at once came to ${JSON.stringify(outcomes)}`);
    if (mostBefore > MAX_AHEAD_OF_RENEWAL)
      ctx.missDeadline('I6', `a renewal waited for its answer while ${mostBefore} others had theirs`);
    // On a slow server, each timed-out call leaves a pending cleanup.
    await until(async () => (await holder.count())['owed'] === 0, 'nothing is owed any more', BURST_WAIT_MS);
    const waiting = await ctx.wait(waiter, ctx.key('kept1'));
    ctx.healed();
    await Promise.all(kept.map((lease) => holder.release(lease)));
    for (const { id } of kept) {
      const { lost, ttlMs = 0 } = ctx.history.holdings.get(id) ?? {};
      const stolenMs = lost ? ctx.stolenMs([holder], lost.atMs - ttlMs, lost.atMs) : 0;
      if (!lost || stolenMs >= ttlMs / 4) continue;
      const text = `${id} was lost: ${lost.reason} (starved for ${stolenMs.toFixed(0)} ms)`;
      if (lost.reason === 'silent') ctx.missDeadline('I6', text);
      else ctx.fail('I6', text);
    }
    await ctx.expectServed(waiting, 1_000);
    await ctx.expectRecovery(1_000);
  },
};

/** One of two processes that use local handoff is killed or paused. */
export const localHandoffInterrupted: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(ctx) {
    const [passer, other] = ctx.actors as [Actor, Actor];
    const options = { ttlMs: ctx.ttlMs, waitMs: TURN_WAIT_MS, turn: true, turnsMs: 20 };
    const callersOf = (actor: Actor): Attempt[] =>
      Array.from({ length: TURNS }, () => actor.acquire(ctx.key(), options));
    const [mine, others] = [callersOf(passer), callersOf(other)];
    await sleep(ctx.roll() * TURNS * 2);
    ctx.healed();
    if (ctx.run % 2 === 0) {
      await passer.kill();
    } else {
      passer.freeze();
      await sleep(1.2 * ctx.ttlMs);
      passer.thaw();
      await Promise.all(mine.map(({ granted }) => granted));
    }
    await ctx.expectProgress(others, ctx.takeOverMs);
  },
};
