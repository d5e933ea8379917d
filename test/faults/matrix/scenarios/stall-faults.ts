/** A stall of an instance whose servers stay healthy. */
import type { Stall } from '../actor-app.js';
import { RESULT, UNREPORTED } from '../library-adapter.js';
import { nowMs } from '../monotonic.js';
import { TIMED_OUT } from '../run-context.js';
import type { FaultScenario } from './scenario.js';

/** Longer than any timeout of a request, a connection attempt or a driver's heartbeat. */
const STALL_MS = 7_500;
/** Starvation that may use up the half of the call timeout that remains after a stall. */
const SPARE_MS = 100;

/** The calls begin just before the stall: with their requests sent or not, and on warm or new connections. */
export const loopStalled: FaultScenario = {
  actors: 0,
  variants: 4,
  async run(ctx) {
    const actor = await ctx.extra();
    await actor.warmUp(ctx.key(), ctx.run % 4 < 2 ? 50 : 1);
    const warningsBefore = ctx.history.warnings.length;
    const endMs = nowMs() + STALL_MS;
    const command = { key: UNREPORTED + ctx.key(), ms: STALL_MS, yields: ctx.run % 2 === 0 };
    const { calls, health } = (await actor.send({ do: 'stall', ...command })) as Stall;
    const failures = new Set(calls.filter((result) => result !== RESULT).map(String));
    for (const failure of failures) if (!TIMED_OUT.test(failure)) ctx.fail('I8', `after a stall, ${failure}`);
    const problems = [
      ...failures,
      ...(health?.status === 'up' ? [] : [`health is ${health?.status}: ${health?.error}`]),
      ...ctx.history.warnings.slice(warningsBefore).map((text) => `it logged: ${text}`),
    ];
    // Load can cause timeouts too.
    if (ctx.stolenMs([actor], endMs) >= SPARE_MS) return ctx.measure('excused', problems.length);
    for (const problem of problems) ctx.missDeadline('I8', `after a stall, ${problem}`);
  },
};
