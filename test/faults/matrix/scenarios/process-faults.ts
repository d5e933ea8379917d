import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { Actor, Attempt } from '../actor.js';
import type { Burst } from '../actor-app.js';
import { nowMs } from '../monotonic.js';
import { RESULT, UNREPORTED } from '../library-adapter.js';
import { within, type Stage } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** How long the server waits for a heartbeat from the head of a wait queue. */
const SILENCE_MS = 1_000;
const KEY_COUNT = 100;
/** More calls than any server handles within one TTL. */
const BURST = 10_000;
const BURST_WAIT_MS = 100_000;
const KEPT = 20;
/** The number of callers per process that use local handoff. */
const TURNS = 30;
const LONG_TTL_MS = 10_000;
const BLOCKED_TTL_MS = 60_000;
/** Out of 20,000 requests. One server gets 256 of a process at a time, but others proceed while it is starved. */
const MAX_AHEAD_OF_RENEWAL = 5_000;

export const holderKilled: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { waiting } = await stage.contend(holder, waiter);
    await sleep(stage.roll() * stage.ttlMs);
    stage.healed();
    await holder.kill();
    await stage.expectServed(waiting, stage.takeOverMs);
  },
};

export const holderFrozen: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await holder.with('read', lock);
    const work = holder.guard(stage.key('guarded'), stage.ttlMs, 3.5 * stage.ttlMs);
    await sleep(100 + stage.roll() * stage.ttlMs);
    stage.healed();
    holder.freeze();
    await sleep(stage.ttlMs);
    if (!stage.world.isOneProcess) await stage.expectServed(waiting, stage.takeOverMs);
    else await sleep(stage.roll() * stage.ttlMs);
    const isFenced = !stage.world.isOneProcess && (await stage.presentToken(waiter, waiting));
    // Sent before the process resumes, so that they run first.
    const check = holder.with('check', lock);
    const stale = holder.with('commit', lock);
    if (stage.world.isOneProcess) stage.healed();
    holder.thaw();
    if (await check) stage.fail('I3', 'the first check after the freeze says that it is held');
    if ((await stale) && isFenced) stage.fail('I1', 'a stale write was accepted');
    if (stage.world.isOneProcess) await stage.expectServed(waiting, stage.takeOverMs);
    if ((await holder.release(lock)) === true)
      stage.fail('I8', 'a lock that was lost was released with true');
    const result = await work;
    if (result !== RESULT) stage.fail('I8', `guarded work that was done came to ${String(result)}`);
  },
};

export const loopBlocked: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await holder.with('read', lock);
    await sleep(stage.roll() * stage.ttlMs);
    if (!stage.world.isOneProcess) stage.healed();
    const held = await holder.block(lock, stage.ttlMs * (1.1 + stage.roll() / 2));
    if (held) stage.fail('I3', 'the first check after the work says that it is held');
    if (stage.world.isOneProcess) stage.healed();
    await holder.with('commit', lock);
    await stage.expectServed(waiting, stage.takeOverMs);
  },
};

export const waiterGone: FaultScenario = {
  actors: 3,
  variants: 2,
  async run(stage) {
    if (stage.world.isOneProcess || stage.run % 2 === 0) await abortAtTheGrant(stage);
    else await killAtTheGrant(stage);
  },
};

/** Sets up a holder and two waiters, of which the first will leave at about the moment of its grant. */
async function queueTwoWaiters(stage: Stage): Promise<[Attempt, Attempt, Attempt]> {
  const [holder, first, second] = stage.actors as [Actor, Actor, Actor];
  const lock = await stage.hold(holder);
  const leaving = await stage.wait(first, stage.key(), false);
  return [lock, leaving, await stage.wait(second)];
}

async function abortAtTheGrant(stage: Stage): Promise<void> {
  const [holder, first] = stage.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await queueTwoWaiters(stage);
  const headStartMs = (stage.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.abort(leaving)),
  ]);
  const fromMs = nowMs();
  if (await within(5_000, leaving.granted)) await first.release(leaving);
  await stage.expectServed(waiting, 1_000, fromMs);
}

async function killAtTheGrant(stage: Stage): Promise<void> {
  const [holder, first] = stage.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await queueTwoWaiters(stage);
  const headStartMs = (stage.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.kill()),
  ]);
  const diedMs = nowMs();
  const successor = (await holder.inspect(leaving.key))?.holder;
  const deadUntilMs = diedMs + (successor === first.name ? stage.ttlMs : SILENCE_MS);
  stage.freeFrom.set(leaving.key, deadUntilMs);
  const limitMs = 1_000 + (stage.world.lateMs ?? 0);
  await stage.expectServed(waiting, limitMs, successor === first.name ? deadUntilMs : diedMs);
}

export const closed: FaultScenario = {
  actors: 1,
  async run(stage) {
    const [neighbour] = stage.actors as [Actor];
    const leaver = stage.world.isOneProcess ? neighbour : await stage.extra();
    const names = (stem: string): string[] =>
      Array.from({ length: KEY_COUNT }, (_, n) => stage.key(`${stem}${n}`));
    const [own, foreign] = [names('own'), names('foreign')];
    const kept = await Promise.all(foreign.map((key) => stage.hold(neighbour, key)));
    await Promise.all(own.map((key) => stage.hold(leaver, key)));
    const waits = foreign.map((key) => leaver.acquire(key, { ttlMs: stage.ttlMs, waitMs: 20_000 }));
    await sleep(100 + stage.roll() * 100);
    const fromMs = nowMs();
    await leaver.send({ do: 'close' });
    stage.checkDuration('I6', 'close', nowMs() - fromMs, 1_000, stage.stolenMs([leaver], fromMs));
    const answers = await Promise.all(waits.map(({ granted }) => granted));
    if (answers.includes(true)) stage.fail('I8', 'a waiter got its lock, though the application closed');
    let left: Readonly<Record<string, number>> = {};
    // One socket belongs to the guarded resource.
    const isClean = async (): Promise<boolean> => {
      left = await leaver.count();
      return !left['held'] && !left['waiting'] && !left['owed'] && (left['sockets'] ?? 0) <= 1;
    };
    while (!(await isClean()) && nowMs() < fromMs + 1_000 + stage.stolenMs([leaver], fromMs)) await sleep(10);
    if (!(await isClean())) stage.fail('I5', `a second after close(): ${JSON.stringify(left)}`);
    if (stage.world.isOneProcess) return leaver.kill();
    const onServer = (await stage.world.leftovers(`${stage.stem}:own`)).length;
    if (onServer > 0) stage.fail('I5', `${onServer} keys are left of an application that closed`);
    await Promise.all(kept.map((lock) => neighbour.release(lock)));
  },
};

export const burst: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    // Short leases force frequent renewals. In memory none can run, because the burst takes one event-loop tick.
    const ttlsMs = stage.world.isOneProcess ? [BLOCKED_TTL_MS] : [stage.ttlMs, LONG_TTL_MS];
    const holdAll = Array.from({ length: KEPT }, (_, n) =>
      stage.hold(holder, stage.key(`kept${n}`), { ttlMs: ttlsMs[n % ttlsMs.length] ?? stage.ttlMs }),
    );
    const kept = await Promise.all(holdAll);
    const fromMs = nowMs();
    const key = `${UNREPORTED}${stage.stem}:`;
    const asked = { do: 'burst', key, calls: BURST, waitMs: BURST_WAIT_MS } as const;
    const { outcomes, renewals, mostBefore } = (await holder.send(asked)) as Burst;
    stage.measure('burst', nowMs() - fromMs);
    stage.measure('renewals', renewals);
    stage.measure('before a renewal', mostBefore);
    if (outcomes[RESULT] !== BURST)
      stage.fail('I8', `${BURST} calls at once came to ${JSON.stringify(outcomes)}`);
    if (mostBefore > MAX_AHEAD_OF_RENEWAL)
      stage.fail('I6', `a renewal waited for its answer while ${mostBefore} others had theirs`);
    // On a slow server, each timed-out call leaves a pending cleanup.
    await until(async () => (await holder.count())['owed'] === 0, 'nothing is owed any more', BURST_WAIT_MS);
    const waiting = await stage.wait(waiter, stage.key('kept1'));
    stage.healed();
    await Promise.all(kept.map((lease) => holder.release(lease)));
    for (const { id } of kept) {
      const { lost, ttlMs = 0 } = stage.history.holdings.get(id) ?? {};
      const stolenMs = lost ? stage.stolenMs([holder], lost.atMs - ttlMs, lost.atMs) : 0;
      if (lost && stolenMs < ttlMs / 4)
        stage.fail('I6', `${id} was lost: ${lost.reason} (starved for ${stolenMs.toFixed(0)} ms)`);
    }
    await stage.expectServed(waiting, 1_000);
    await stage.expectRecovery(1_000);
  },
};

/** One of two processes that use local handoff is killed or paused. */
export const localHandoffInterrupted: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(stage) {
    const [passer, other] = stage.actors as [Actor, Actor];
    const options = { ttlMs: stage.ttlMs, waitMs: 30_000, turn: true, turnsMs: 20 };
    const callersOf = (actor: Actor): Attempt[] =>
      Array.from({ length: TURNS }, () => actor.acquire(stage.key(), options));
    const [mine, others] = [callersOf(passer), callersOf(other)];
    await sleep(stage.roll() * TURNS * 2);
    stage.healed();
    if (stage.run % 2 === 0) {
      await passer.kill();
    } else {
      passer.freeze();
      await sleep(1.2 * stage.ttlMs);
      passer.thaw();
      await Promise.all(mine.map(({ granted }) => granted));
    }
    for (const attempt of others) await stage.expectServed(attempt, stage.takeOverMs);
  },
};
