import { setTimeout as sleep } from 'node:timers/promises';
import type { Actor } from '../actor.js';
import { CALL_TIMEOUT_MS, RESULT } from '../library-adapter.js';
import { nowMs } from '../monotonic.js';
import { within, type Stage } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

const MINUTE_MS = 60_000;
/** The wait times of a single attempt and a short wait. */
const REFUSED = [0, CALL_TIMEOUT_MS];
const MAX_BACKOFF_MS = 1_000;
/** The part of the call timeout that remains after a statement timeout of 100 ms. */
const SPARE_MS = CALL_TIMEOUT_MS - 100;

export const serverFrozen: FaultScenario = {
  actors: 3,
  async run(stage) {
    const [holder, waiter, visitor] = stage.actors as [Actor, Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    const work = visitor.guard(stage.key('guarded'), 10 * stage.ttlMs, stage.ttlMs + 300);
    await sleep(stage.roll() * stage.ttlMs + 300);
    await stage.world.servers.freeze();
    const endMs = nowMs() + 3 * stage.ttlMs;
    await refusedInTime(stage, visitor, /not respond|cannot be reached/, 'frozen');
    const result = await within(10_000, work);
    if (result !== RESULT) {
      const came = result === undefined ? 'did not come back for 10 s' : `came to ${JSON.stringify(result)}`;
      stage.fail('I8', `guarded work that was done ${came}`);
    }
    await stage.expectUnhealthy(visitor);
    await sleep(Math.max(0, endMs - nowMs()));
    if (await holder.with('check', lock))
      stage.fail('I3', 'the holder is told that it holds after three ttl');
    await stage.world.servers.thaw();
    stage.healed();
    await stage.expectRecovery(2_000);
    // Timed-out claims that have arrived since must not hold their keys.
    for (const name of REFUSED) {
      const attempt = holder.acquire(stage.key(`frozen${name}`), { ttlMs: stage.ttlMs, waitMs: 5_000 });
      await stage.expectServed(attempt, 2_000);
    }
    await stage.expectServed(waiting, 2_000);
  },
};

/** Expects a single attempt and a short wait to fail in time, with the given cause. */
async function refusedInTime(stage: Stage, actor: Actor, why: RegExp, name: string): Promise<void> {
  await Promise.all(
    REFUSED.map(async (waitMs) => {
      const fromMs = nowMs();
      const attempt = actor.acquire(stage.key(`${name}${waitMs}`), { ttlMs: 20 * stage.ttlMs, waitMs });
      const granted = await within(10_000, attempt.granted);
      if (granted) return stage.fail('I8', `${attempt.id} was granted, though the server was ${name}`);
      if (granted === undefined)
        return stage.fail('I8', `${attempt.id} did not come back for 10 s, with the server ${name}`);
      if (!stage.isOurs) return;
      const failure = stage.failureOf(attempt);
      if (failure.startsWith('LockUnavailableError') && why.test(failure)) return;
      const text = `${attempt.id}, with the server ${name}: ${failure}`;
      // A starved server times out instead of returning its error.
      if (/not respond within/.test(failure)) stage.failUnlessStarved('I8', text, [actor], fromMs, SPARE_MS);
      else stage.fail('I8', text);
    }),
  );
}

export const serverCrashed: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await sleep((stage.roll() * stage.ttlMs) / 2);
    await stage.world.servers.crash(stage.key(), (stage.roll() * stage.ttlMs) / 5);
    stage.healed();
    await stage.expectRecovery(2_000);
    await holder.with('write', lock);
    // The waiter may be in backoff after a failed attempt. Let it rejoin the wait queue.
    await sleep(MAX_BACKOFF_MS);
    await holder.release(lock);
    stage.healed();
    await stage.expectServed(waiting, 2_000);
  },
};

export const stateWiped: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    stage.mayOverlap = true;
    const { lock, waiting } = await stage.contend(holder, waiter);
    await sleep((stage.roll() * stage.ttlMs) / 3);
    await stage.world.servers.wipe(stage.key(), stage.run);
    stage.healed();
    await holder.with('write', lock);
    await stage.expectServed(waiting, 2_000);
    await stage.expectRecovery(2_000);
    await holder.with('write', lock);
    if ((await holder.release(lock)) === true)
      stage.fail('I8', 'a lock that was wiped was released with true');
  },
};

export const serverBusy: FaultScenario = {
  actors: 3,
  variants: 4,
  async run(stage) {
    const [holder, waiter, visitor] = stage.actors as [Actor, Actor, Actor];
    const { waiting } = await stage.contend(holder, waiter);
    const busy = stage.world.servers.keepBusy(stage.key(), stage.ttlMs * (1.1 + stage.roll() / 2), stage.run);
    await sleep(50);
    const attempt = visitor.acquire(stage.key('visitor'), { ttlMs: stage.ttlMs, waitMs: CALL_TIMEOUT_MS });
    await Promise.all([busy, attempt.granted]);
    stage.healed();
    await stage.expectRecovery(1_000);
    await stage.expectServed(waiting, stage.takeOverMs);
  },
};

export const serverRefuses: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, visitor] = stage.actors as [Actor, Actor];
    const { denials } = stage.world.servers;
    for (const [nth, { name, error, releases, begin, end }] of denials.entries()) {
      const lock = await stage.hold(holder, stage.key(`held${nth}`));
      await begin();
      try {
        if (error) await refusedInTime(stage, visitor, error, name);
        else await expectGranted(stage, visitor, name);
        if (releases && (await holder.release(lock)) !== true) stage.fail('I8', `${name}: not released`);
        if (error) await stage.expectUnhealthy(visitor);
      } finally {
        await end();
      }
      stage.healed();
      await stage.expectRecovery(1_000);
      if (!releases) await holder.release(lock);
    }
  },
};

async function expectGranted(stage: Stage, actor: Actor, name: string): Promise<void> {
  const attempt = actor.acquire(stage.key(name), { ttlMs: stage.ttlMs, waitMs: 2_000 });
  if (!(await attempt.granted)) stage.fail('I8', `${name} was not repaired: ${stage.failureOf(attempt)}`);
}

export const evicted: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    stage.mayOverlap = true;
    await stage.world.servers.evict?.(async () => {
      await stage.extra();
      if (!stage.history.warnings.some((text) => /maxmemory-policy/.test(text)))
        stage.fail('I3', 'there was no warning at the start');
      const { lock, waiting } = await stage.contend(holder, waiter);
      void holder.with('write', lock);
      void waiting.granted.then(() => holder.with('write', lock));
    });
    await sleep(stage.ttlMs);
    stage.healed();
    await stage.expectRecovery(2_000);
  },
};

export const failOver: FaultScenario = {
  actors: 2,
  variants: 3,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    // One of three variants waits for a replica's acknowledgement, where that is supported.
    const isCareful = stage.world.letter === 'S' && stage.run % 3 === 2;
    const more = isCareful ? { service: 'careful' } : {};
    stage.mayOverlap = stage.world.letter === 'S' && !isCareful;
    const { lock, waiting } = await stage.contend(holder, waiter, stage.key(), more);
    await stage.world.servers.failOver?.(stage.key(), stage.run);
    stage.healed();
    await holder.with('write', lock);
    await stage.expectRecovery(6_000);
    await holder.with('write', lock);
    await holder.release(lock);
    stage.healed();
    await stage.expectServed(waiting, 6_000);
  },
};

/** Discards the topology: fencing tokens cannot survive both a clock set back and a later data loss. */
export const clockJumps: FaultScenario = {
  actors: 2,
  discardsTopology: true,
  variants: 4,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { servers } = stage.world;
    const ms = stage.run % 2 === 0 ? MINUTE_MS : -MINUTE_MS;
    const ofServer = stage.run % 4 < 2;
    const { lock, waiting } = await stage.contend(holder, waiter);
    // A lease that the server's clock expired early is detected only at the next renewal.
    stage.mayOverlap = ofServer;
    if (ofServer) await servers.shiftClock?.(ms);
    else await holder.send({ do: 'leap', ms });
    await sleep(stage.roll() * stage.ttlMs);
    await holder.with('write', lock);
    holder.road.partition();
    stage.healed();
    await stage.expectServed(waiting, stage.takeOverMs);
    // The partitioned holder trusts its lease until its local deadline.
    if (ofServer) await sleep(stage.ttlMs - (nowMs() - stage.healedMs));
    if (await holder.with('check', lock)) stage.fail('I1', 'the one before still believes to hold it');
    if (ofServer) await servers.shiftClock?.(0);
    else await holder.send({ do: 'leap', ms: -ms });
    holder.road.heal();
    stage.healed();
    await stage.expectRecovery(stage.ttlMs + 1_000);
  },
};
