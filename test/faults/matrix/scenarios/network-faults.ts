import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { StoppedReply } from '../../../support/network/fault-proxy.js';
import type { Actor, Attempt } from '../actor.js';
import { nowMs } from '../monotonic.js';
import { within, type Stage } from '../run-context.js';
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
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await holder.with('read', lock);
    // Latency exposes a lease that is counted from the response instead of the request.
    holder.road.slow({ latencyMs: 10 + stage.roll() * 30, jitterMs: 0, sliceBytes: Infinity });
    await sleep(stage.roll() * stage.ttlMs);
    stage.healed();
    holder.road.partition();
    await stage.expectServed(waiting, stage.takeOverMs);
    if (await holder.with('check', lock)) stage.fail('I3', 'the one who is cut off is told that it holds');
    const isFenced = await stage.presentToken(waiter, waiting);
    if ((await holder.with('commit', lock)) && isFenced) stage.fail('I1', 'a stale write was accepted');
    holder.road.heal();
    stage.healed();
    await stage.expectRecovery(stage.ttlMs + 1_000);
  },
};

export const replyLost: FaultScenario = {
  actors: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { road } = holder;
    const claim = road.loseReply('claim');
    // A long TTL exposes a client that does not recognize its own grant and waits for it to expire.
    const lock = holder.acquire(stage.key(), { ttlMs: 3 * stage.ttlMs, waitMs: 5_000 });
    await expectIntercepted(stage, claim, 'a claim');
    const lostAtMs = nowMs();
    if (!(await lock.granted))
      return stage.fail('I8', `a claim whose reply was lost: ${stage.failureOf(lock)}`);
    stage.checkDuration('I6', 'claim', nowMs() - lostAtMs, stage.ttlMs, stage.stolenMs([holder], lostAtMs));
    const waiting = await stage.wait(waiter, stage.key(), false);
    const renewal = road.loseReply('renew');
    await expectIntercepted(stage, renewal, 'a renewal');
    await sleep(stage.ttlMs);
    if (!(await holder.with('check', lock))) stage.fail('I8', 'one lost reply of a renewal is a loss');
    const release = road.loseReply('release');
    const answer = holder.release(lock);
    await expectIntercepted(stage, release, 'a release');
    stage.healed();
    // An unconfirmed release is also correct if reconnecting exceeds the call timeout.
    if (![true, 'LockUnavailableError'].includes(await answer))
      stage.fail('I8', `a release whose reply was lost: ${await answer}`);
    await stage.expectServed(waiting, stage.ttlMs);
    // A retried release must not affect the next holder.
    await sleep(200);
    const outcome = await waiter.release(waiting);
    if (outcome === true) return;
    const text = `the next one's release came to ${outcome}: a release that was repeated may have taken its lock`;
    stage.failUnlessStarved('I8', text, [waiter], stage.healedMs);
  },
};

async function expectIntercepted(stage: Stage, { arrived }: StoppedReply, what: string): Promise<void> {
  const isIntercepted = await within(
    5_000,
    arrived.then(() => true),
  );
  if (!isIntercepted) stage.fail('I8', `${what} was never sent`);
}

export const connectionCut: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    const { lock, waiting } = await stage.contend(holder, waiter);
    await sleep((stage.roll() * stage.ttlMs) / 3);
    if (stage.run % 2 === 0) for (const { road } of [holder, waiter]) road.cut();
    else await stage.world.servers.disconnectAll();
    stage.healed();
    await stage.expectRecovery(1_000);
    const fromMs = stage.healedMs;
    if (!(await holder.with('check', lock)))
      stage.failUnlessStarved('I6', 'a cut connection is a loss', [holder], fromMs);
    if ((await holder.release(lock)) !== true)
      stage.failUnlessStarved('I6', 'it was not released after a cut', [holder], fromMs);
    await stage.expectServed(waiting, 1_000, nowMs());
  },
};

export const notificationsDead: FaultScenario = {
  actors: 2,
  variants: 2,
  async run(stage) {
    const [holder, waiter] = stage.actors as [Actor, Actor];
    stage.wakeUpMs = 1_000;
    const { lock, waiting } = await stage.contend(holder, waiter);
    waiter.road.dropNotifications();
    if (stage.run % 2 === 1) {
      waiter.road.cut();
      await sleep(stage.roll() * RECONNECT_MS);
    }
    await holder.release(lock);
    stage.healed();
    await stage.expectServed(waiting, 1_000);
    waiter.road.heal();
  },
};

export const poolerBetween: FaultScenario = {
  actors: 1,
  variants: 2,
  async run(stage) {
    const { servers } = stage.world;
    const [direct] = stage.actors as [Actor];
    stage.wakeUpMs = 1_000;
    const behindIt = async (): Promise<Actor> => stage.extra(await servers.pooledRoad?.());
    const [holder, waiter] = [await behindIt(), await behindIt()];
    if (stage.history.warnings.filter((text) => /pooler/.test(text)).length !== 2)
      stage.fail('I8', 'it was not told once each that waiting falls back to polling');
    const { lock, waiting } = await stage.contend(holder, waiter);
    const last = await stage.wait(direct);
    if (stage.run % 2 === 1) await servers.disconnectAll();
    stage.healed();
    await stage.expectRecovery(1_000, [holder, waiter, direct]);
    await holder.with('write', lock);
    if ((await holder.release(lock)) !== true)
      stage.failUnlessStarved('I6', 'it was not released', [direct], stage.healedMs);
    stage.healed();
    await stage.expectServed(waiting, 1_000);
    await stage.expectServed(last, 2_000);
  },
};

export const slowBytes: FaultScenario = {
  actors: 3,
  async run(stage) {
    for (const { road } of stage.actors)
      road.slow({
        latencyMs: stage.roll() * 15,
        jitterMs: stage.roll() * 15,
        sliceBytes: 16 + Math.floor(stage.roll() * 64),
      });
    const untilMs = nowMs() + 1.5 * stage.ttlMs;
    const work = async (actor: Actor): Promise<void> => {
      while (nowMs() < untilMs)
        await actor.acquire(stage.key(), { ttlMs: stage.ttlMs, waitMs: 5_000, turn: true }).granted;
    };
    // Network latency may delay wake-ups arbitrarily.
    stage.wakeUpMs = Infinity;
    await Promise.all(stage.actors.map(work));
    for (const { road } of stage.actors) road.heal();
  },
};

export const grantLate: FaultScenario = {
  actors: 2,
  variants: 3,
  async run(stage) {
    const variant = stage.isOurs ? stage.run % 3 : 1;
    if (variant === 0 && stage.world.servers.resp2Network) await messageLate(stage);
    else await replyLate(stage, variant === 2);
    stage.healed();
    await stage.expectRecovery(stage.ttlMs + 1_000);
  },
};

/**
 * Delivers the response to a claim after another client has acquired the key.
 *
 * @param isFrozen pauses the client with the response unread, so that no call timeout precedes it
 */
async function replyLate(stage: Stage, isFrozen: boolean): Promise<void> {
  const [late, next] = stage.actors as [Actor, Actor];
  late.road.holdReplies();
  const attempt = late.acquire(stage.key(), { ttlMs: stage.ttlMs, waitMs: 0 });
  if (isFrozen) {
    await sleep(SENT_MS);
    late.freeze();
    late.road.heal();
  }
  await sleep(stage.ttlMs * (1 + stage.roll() / 2));
  const lock = await stage.hold(next);
  await next.with('read', lock);
  late.road.heal();
  late.thaw();
  const isGranted = await within(5_000, attempt.granted);
  if (isGranted === undefined) stage.fail('I8', `${attempt.id} was not answered`);
  if (isGranted && (await late.with('write', attempt)))
    stage.fail('I1', 'a lease was granted after its end, and written under');
  await next.with('commit', lock);
  if ((await next.release(lock)) !== true)
    stage.failUnlessStarved('I8', 'the lock of the next one was not released', [next], stage.startMs);
}

/** Delivers a handoff notification after another client has acquired the key and the waiter has requeued. */
async function messageLate(stage: Stage): Promise<void> {
  const [holder, next] = stage.actors as [Actor, Actor];
  const late = await stage.extra(await stage.world.servers.resp2Network?.());
  const lock = await stage.hold(holder);
  const waiting = await stage.wait(late, stage.key(), false);
  const queued = await stage.wait(next, stage.key(), false);
  late.road.holdMessages?.();
  late.freeze();
  await sleep(ALIVE_MS);
  await holder.release(lock);
  if (!(await within(5_000, queued.granted)))
    return stage.fail('I6', `the next one was not served: ${stage.failureOf(queued)}`);
  await next.with('read', queued);
  stage.measure('late messages', late.road.messagesHeld ?? 0);
  late.thaw();
  await until(async () => ((await next.inspect(stage.key()))?.waiting ?? 0) > 0, 'the place is taken anew');
  await sleep(50);
  late.road.heal();
  await sleep(stage.roll() * 200);
  await next.with('commit', queued);
  stage.healed();
  if ((await next.release(queued)) !== true)
    stage.failUnlessStarved('I8', 'the lock of the next one was not released', [next], stage.startMs);
  await stage.expectServed(waiting, 1_000);
  await late.release(waiting);
}

export const herdAndStorm: FaultScenario = {
  actors: 4,
  async run(stage) {
    const { actors, world } = stage;
    const [holder] = actors as [Actor];
    const key = stage.key('herd');
    const lock = await stage.hold(holder, key);
    const options = { ttlMs: 2 * stage.ttlMs, waitMs: 20_000, turn: true };
    const herd = actors.flatMap((actor) => Array.from({ length: HERD }, () => actor.acquire(key, options)));
    await sleep(300);
    const before = await world.servers.requests();
    const freedMs = nowMs();
    await holder.release(lock);
    const served = await Promise.all(herd.map(({ granted }) => within(20_000, granted)));
    const missing = served.filter((isServed) => !isServed).length;
    const unserved = herd.find((_, at) => !served[at]);
    // CPU starvation slows each of hundreds of handoffs.
    if (unserved) {
      const text = `${missing} of ${herd.length} were not served: ${stage.failureOf(unserved)}`;
      stage.failUnlessStarved('I4', text, actors, freedMs);
    }
    const perHandOff = ((await world.servers.requests()) - before) / herd.length;
    stage.measure('calls a hand-off', perHandOff);
    const perProcess = world.isPolled ? POLLED_CALLS : NOTIFIED_CALLS;
    if (perHandOff > perProcess * actors.length) stage.fail('I4', `${perHandOff} calls a hand-off`);

    const names = Array.from({ length: STORM }, (_, n) => stage.key(`storm${n}`));
    const leases: Attempt[] = [];
    const worker = async (): Promise<void> => {
      for (let name = names.pop(); name !== undefined; name = names.pop()) {
        const attempt = holder.acquire(name, { ttlMs: 3 * stage.ttlMs, waitMs: 5_000 });
        if (!(await attempt.granted)) stage.fail('I6', stage.failureOf(attempt));
        leases.push(attempt);
      }
    };
    await Promise.all(Array.from({ length: STORM_CONCURRENCY }, worker));
    holder.road.cut();
    stage.healed();
    await stage.expectRecovery(3_000, [holder]);
    const kept = await Promise.all(leases.map((lease) => holder.release(lease)));
    // An unconfirmed release is not a lost lock.
    const lost = kept.filter((answer) => answer === false).length;
    const text = `${lost} of ${STORM} leases did not outlive a reconnection`;
    if (lost > 0) stage.failUnlessStarved('I6', text, [holder], stage.healedMs);
  },
};
