import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { Actor, Attempt } from '../actor.js';
import type { Burst } from '../actor-app.js';
import { nowMs } from '../monotonic.js';
import { RESULT, UNTOLD } from '../contestant.js';
import { within, type Stage } from '../stage.js';
import type { Play } from './play.js';

/** How long the server waits for a sign of life of the head of a line. */
const SILENCE_MS = 1_000;
const CROWD = 100;
/** More than any server does within a ttl. */
const BURST = 10_000;
const BURST_WAIT_MS = 100_000;
const KEPT = 20;
/** Of each process that passes a key on. */
const TURNS = 30;
const LONG_TTL_MS = 10_000;
const BLOCKED_TTL_MS = 60_000;
/** Of 20,000 steps. One server is given 256 of a process at a time, but those beside it go on while it is starved. */
const MOST_BEFORE = 5_000;

export const holderKilled: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { waiting } = await stage.scene(holder, waiter);
    await sleep(stage.roll() * stage.ttlMs);
    stage.healed();
    await holder.kill();
    await stage.served(waiting, stage.takeOverMs);
  },
};

export const holderFrozen: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.scene(holder, waiter);
    await holder.with('read', lock);
    const work = holder.guard(stage.key('guarded'), stage.ttlMs, 3.5 * stage.ttlMs);
    await sleep(100 + stage.roll() * stage.ttlMs);
    stage.healed();
    holder.freeze();
    await sleep(stage.ttlMs);
    if (!stage.world.isOneProcess) await stage.served(waiting, stage.takeOverMs);
    else await sleep(stage.roll() * stage.ttlMs);
    const isFenced = !stage.world.isOneProcess && (await stage.presentToken(waiter, waiting));
    // asked before it goes on, so that nothing else comes first
    const check = holder.with('check', lock);
    const stale = holder.with('commit', lock);
    if (stage.world.isOneProcess) stage.healed();
    holder.thaw();
    if (await check) stage.blame('I3', 'the first check after the freeze says that it is held');
    if ((await stale) && isFenced) stage.blame('I1', 'a stale write was accepted');
    if (stage.world.isOneProcess) await stage.served(waiting, stage.takeOverMs);
    if ((await holder.release(lock)) === true)
      stage.blame('I8', 'a lock that was lost was released with true');
    const result = await work;
    if (result !== RESULT) stage.blame('I8', `guarded work that was done came to ${String(result)}`);
  },
};

export const loopBlocked: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.scene(holder, waiter);
    await holder.with('read', lock);
    await sleep(stage.roll() * stage.ttlMs);
    if (!stage.world.isOneProcess) stage.healed();
    const held = await holder.block(lock, stage.ttlMs * (1.1 + stage.roll() / 2));
    if (held) stage.blame('I3', 'the first check after the work says that it is held');
    if (stage.world.isOneProcess) stage.healed();
    await holder.with('commit', lock);
    await stage.served(waiting, stage.takeOverMs);
  },
};

export const waiterGone: Play = {
  actors: 3,
  variants: 2,
  async act(stage) {
    if (stage.world.isOneProcess || stage.run % 2 === 0) await abortAtTheGrant(stage);
    else await killAtTheGrant(stage);
  },
};

/** One holds the key, two wait for it, and the first of them goes at about the moment at which it is granted. */
async function lineOfTwo(stage: Stage): Promise<[Attempt, Attempt, Attempt]> {
  const [holder, first, second] = stage.actors as [Actor, Actor, Actor];
  const lock = await stage.hold(holder);
  const leaving = await stage.wait(first, stage.key(), false);
  return [lock, leaving, await stage.wait(second)];
}

async function abortAtTheGrant(stage: Stage): Promise<void> {
  const [holder, first] = stage.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await lineOfTwo(stage);
  const headStartMs = (stage.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.abort(leaving)),
  ]);
  const fromMs = nowMs();
  if (await within(5_000, leaving.granted)) await first.release(leaving);
  await stage.served(waiting, 1_000, fromMs);
}

async function killAtTheGrant(stage: Stage): Promise<void> {
  const [holder, first] = stage.actors as [Actor, Actor];
  const [lock, leaving, waiting] = await lineOfTwo(stage);
  const headStartMs = (stage.roll() - 0.5) * 6;
  await Promise.all([
    sleep(Math.max(0, headStartMs)).then(() => holder.release(lock)),
    sleep(Math.max(0, -headStartMs)).then(() => first.kill()),
  ]);
  const diedMs = nowMs();
  const heir = (await holder.inspect(leaving.key))?.holder;
  const deadUntilMs = diedMs + (heir === first.name ? stage.ttlMs : SILENCE_MS);
  stage.freeFrom.set(leaving.key, deadUntilMs);
  const limitMs = 1_000 + (stage.world.lateMs ?? 0);
  await stage.served(waiting, limitMs, heir === first.name ? deadUntilMs : diedMs);
}

export const closed: Play = {
  actors: 1,
  async act(stage) {
    const [neighbour] = stage.actors as [Actor];
    const leaver = stage.world.isOneProcess ? neighbour : await stage.extra();
    const names = (stem: string): string[] =>
      Array.from({ length: CROWD }, (_, n) => stage.key(`${stem}${n}`));
    const [own, foreign] = [names('own'), names('foreign')];
    const kept = await Promise.all(foreign.map((key) => stage.hold(neighbour, key)));
    await Promise.all(own.map((key) => stage.hold(leaver, key)));
    const waits = foreign.map((key) => leaver.acquire(key, { ttlMs: stage.ttlMs, waitMs: 20_000 }));
    await sleep(100 + stage.roll() * 100);
    const fromMs = nowMs();
    await leaver.ask({ do: 'close' });
    stage.judge('I6', 'close', nowMs() - fromMs, 1_000, stage.stolenMs([leaver], fromMs));
    const answers = await Promise.all(waits.map(({ granted }) => granted));
    if (answers.includes(true)) stage.blame('I8', 'a waiter got its lock, though the application closed');
    let left: Readonly<Record<string, number>> = {};
    // the guarded resource has one socket, which is not the locks'
    const isClean = async (): Promise<boolean> => {
      left = await leaver.count();
      return !left['held'] && !left['waiting'] && !left['owed'] && (left['sockets'] ?? 0) <= 1;
    };
    while (!(await isClean()) && nowMs() < fromMs + 1_000 + stage.stolenMs([leaver], fromMs)) await sleep(10);
    if (!(await isClean())) stage.blame('I5', `a second after close(): ${JSON.stringify(left)}`);
    if (stage.world.isOneProcess) return leaver.kill();
    const onServer = (await stage.world.leftovers(`${stage.stem}:own`)).length;
    if (onServer > 0) stage.blame('I5', `${onServer} keys are left of an application that closed`);
    await Promise.all(kept.map((lock) => neighbour.release(lock)));
  },
};

export const burst: Play = {
  actors: 2,
  async act(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    // short ones are renewed often; in memory nothing is, because all calls come to their end in one turn of the event loop
    const ttlsMs = stage.world.isOneProcess ? [BLOCKED_TTL_MS] : [stage.ttlMs, LONG_TTL_MS];
    const holdAll = Array.from({ length: KEPT }, (_, n) =>
      stage.hold(holder, stage.key(`kept${n}`), { ttlMs: ttlsMs[n % ttlsMs.length] ?? stage.ttlMs }),
    );
    const kept = await Promise.all(holdAll);
    const fromMs = nowMs();
    const key = `${UNTOLD}${stage.stem}:`;
    const asked = { do: 'burst', key, calls: BURST, waitMs: BURST_WAIT_MS } as const;
    const { came, renewals, mostBefore } = (await holder.ask(asked)) as Burst;
    stage.note('burst', nowMs() - fromMs);
    stage.note('renewals', renewals);
    stage.note('before a renewal', mostBefore);
    if (came[RESULT] !== BURST) stage.blame('I8', `${BURST} calls at once came to ${JSON.stringify(came)}`);
    if (mostBefore > MOST_BEFORE)
      stage.blame('I6', `a renewal waited for its answer while ${mostBefore} others had theirs`);
    // a slow server left calls without an answer in time, and each of them a debt
    await until(async () => (await holder.count())['owed'] === 0, 'nothing is owed any more', BURST_WAIT_MS);
    const waiting = await stage.wait(waiter, stage.key('kept1'));
    stage.healed();
    await Promise.all(kept.map((lease) => holder.release(lease)));
    for (const { id } of kept) {
      const { lost, ttlMs = 0 } = stage.history.holdings.get(id) ?? {};
      const stolenMs = lost ? stage.stolenMs([holder], lost.atMs - ttlMs, lost.atMs) : 0;
      if (lost && stolenMs < ttlMs / 4)
        stage.blame('I6', `${id} was lost: ${lost.reason} (starved for ${stolenMs.toFixed(0)} ms)`);
    }
    await stage.served(waiting, 1_000);
    await stage.recover(1_000);
  },
};

/** Crowds of callers in two processes pass one key on among themselves. */
export const passerGone: Play = {
  actors: 2,
  variants: 2,
  async act(stage) {
    const [passer, other] = stage.actors as [Actor, Actor];
    const asking = { ttlMs: stage.ttlMs, waitMs: 30_000, turn: true, turnsMs: 20 };
    const crowdOf = (actor: Actor): Attempt[] =>
      Array.from({ length: TURNS }, () => actor.acquire(stage.key(), asking));
    const [mine, others] = [crowdOf(passer), crowdOf(other)];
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
    for (const attempt of others) await stage.served(attempt, stage.takeOverMs);
  },
};
