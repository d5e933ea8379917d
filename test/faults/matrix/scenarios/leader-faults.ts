import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/until.js';
import type { Actor, Attempt } from '../actor.js';
import { leaderKeyOf } from '../library-adapter.js';
import type { Stage } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** The default leadership settings. */
const TTL_MS = 15_000;
const RETRY_MS = 2_000;
const RESIGNED_MS = 50;
const RECONNECT_MS = 1_000;

/** Two candidates: the first leader resigns, and the second is killed or partitioned. */
export const leaderGone: FaultScenario = {
  actors: 0,
  variants: 2,
  async run(stage) {
    const [first, second] = [await stage.extra(), await stage.extra()];
    stage.healed();
    const term = campaign(stage, first);
    await stage.expectServed(term, RECONNECT_MS);
    const next = campaign(stage, second);
    await untilQueued(stage, first);
    await sleep(stage.roll() * 500);
    stage.healed();
    if ((await first.release(term)) !== true) stage.fail('I6', 'a leader could not resign');
    await stage.expectServed(next, stage.world.isPolled ? RETRY_MS : RESIGNED_MS);
    const again = campaign(stage, first);
    await untilQueued(stage, second);
    await sleep(stage.roll() * RETRY_MS);
    stage.healed();
    if (stage.run % 2 === 0) await second.kill();
    else second.road.partition();
    await stage.expectServed(again, TTL_MS + RETRY_MS + (stage.world.lateMs ?? 0));
    if (second.alive && (await second.with('check', next))) stage.fail('I3', 'who is cut off still leads');
    second.road.heal();
    await first.release(again);
  },
};

function campaign(stage: Stage, candidate: Actor): Attempt {
  return candidate.acquire(stage.key(), { ttlMs: TTL_MS, waitMs: 2 * TTL_MS, leads: true });
}

/** Resolves when the other candidate is in the wait queue. */
async function untilQueued(stage: Stage, leader: Actor): Promise<void> {
  const isThere = async (): Promise<boolean> =>
    ((await leader.inspect(leaderKeyOf(stage.key())))?.waiting ?? 0) > 0;
  await until(isThere, 'a second candidate', 20_000);
}
