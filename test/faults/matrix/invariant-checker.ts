import { misreportedLosses } from '../checkers/loss-reports.js';
import { worstOverlap, type PerceivedHold } from '../checkers/overlaps.js';
import { EXCLUSIVE } from '../checkers/share.js';
import { CALL_TIMEOUT_MS } from './library-adapter.js';
import { provenEndMs, type Holding, type History } from './history.js';
import type { Resource } from './resource.js';
import type { RunContext } from './run-context.js';

/** How far a call may exceed its deadline. */
const GRACE_MS = 250;
const KNOWN_ERRORS = /^(Lock(Timeout|Unavailable|Lost)Error|Error: aborted by its caller)$/;

/** Checks a run's history against the invariants, and records its worst measurements. */
export async function checkInvariants(ctx: RunContext, resource: Resource): Promise<void> {
  const { history } = ctx;
  await checkSafety(ctx, resource);
  for (const holdings of byKey(history.all)) checkWakeUps(ctx, holdings);
  for (const holding of history.all) checkLoss(ctx, holding);
  if (ctx.isOurs) checkLossReports(ctx);
  checkCalls(ctx);
}

/** Checks what must hold at any moment, and therefore also in a run that ended early. */
export async function checkSafety(ctx: RunContext, resource: Resource): Promise<void> {
  const { history } = ctx;
  for (const holdings of byKey(history.all)) await checkWrites(ctx, holdings, resource);
  if (!ctx.mayRegress) {
    for (const holdings of byKey(history.all)) checkFences(ctx, holdings);
    for (const text of history.regressionWarnings) ctx.fail('I1', text);
  }
  checkOverlaps(ctx);
  for (const holding of history.all) checkValidity(ctx, holding);
  for (const text of history.unhandled) ctx.fail('I7', text);
}

/** I1: the counter equals the number of accepted writes, so no update was lost. */
async function checkWrites(
  ctx: RunContext,
  [first]: readonly Holding[],
  { client }: Resource,
): Promise<void> {
  if (!first) return;
  const { value, writes } = await client.ask({ do: 'audit', key: first.key });
  if (value !== writes)
    ctx.fail('I1', `${first.key}: ${writes - value} of ${writes} accepted writes were lost`);
}

/** I1: no two grants have the same fencing token, and one that was requested after another has a higher one. */
function checkFences(ctx: RunContext, holdings: readonly Holding[]): void {
  for (const before of holdings) {
    for (const after of holdings) {
      if (before === after || before.fence === undefined || after.fence === undefined) continue;
      const isRepeated = after.fence === before.fence && after.retMs >= before.retMs;
      if (isRepeated || (after.fence < before.fence && after.invMs > before.retMs))
        ctx.fail('I1', `${after.key}: fence ${after.fence} after ${before.fence}`);
    }
  }
}

/** I3: an expired lease is never reported as held. */
function checkValidity(ctx: RunContext, holding: Holding): void {
  const { key, actor, checks } = holding;
  const endMs = provenEndMs(holding);
  for (const { atMs, held } of checks)
    if (held && atMs > endMs)
      ctx.fail('I3', `${key}: ${actor} was told that it holds, ${ms(atMs - endMs)} after its end`);
}

/** I2: holds do not overlap. A hold ends at its release, its loss, its confirmed expiry or its holder's crash. */
function checkOverlaps(ctx: RunContext): void {
  const holds = ctx.history.all.map((holding, at): PerceivedHold => {
    const { releasingMs = Infinity, lost, diedMs = Infinity } = holding;
    const untilMs = Math.min(releasingMs, lost?.atMs ?? Infinity, diedMs, provenEndMs(holding));
    return {
      key: holding.key,
      who: holding.actor,
      // Without fencing tokens, each hold is a separate grant.
      fence: holding.fence ?? BigInt(at),
      share: EXCLUSIVE,
      fromMs: holding.retMs,
      untilMs,
    };
  });
  const overlap = worstOverlap(holds);
  ctx.measure('overlap', (overlap?.us ?? 0) / 1_000);
  if (overlap && !ctx.mayOverlap)
    ctx.fail('I2', `${overlap.key}: ${overlap.who.join(' and ')} for ${overlap.us} µs`);
}

function checkLoss(ctx: RunContext, holding: Holding): void {
  const { history } = ctx;
  const { actor, lost, releasingMs = Infinity, diedMs = Infinity } = holding;
  const endMs = provenEndMs(holding);
  const stopsMs = Math.min(releasingMs, diedMs);
  if (endMs > stopsMs) return;
  // A paused process cannot be notified, so its first clock check after resuming must detect the loss.
  const runsMs = runsAgainMs(history, actor, endMs);
  // That check may be the release, if the pause came just before it.
  const isReportedByRelease = holding.released?.answer === false;
  const reportedAtMs = lost?.atMs ?? (isReportedByRelease ? releasingMs : Infinity);
  const lateMs = reportedAtMs - runsMs;
  const stolenMs = ctx.stolenMs([actor], endMs, Math.min(reportedAtMs, endMs + 60_000));
  ctx.measure('told late', lateMs);
  if (lateMs > stolenMs + (runsMs > endMs ? ctx.wakeUpMs : 0))
    ctx.missDeadline(
      'I3',
      `${holding.key}: ${actor} was told ${ms(lateMs)} too late (starved for ${ms(stolenMs)})`,
    );
}

/** I10: the work of a holder lasts until it releases, or else until its signal aborts. */
function checkLossReports(ctx: RunContext): void {
  const holds = ctx.history.all.map(
    ({ key, actor, fence = 0n, retMs, releasingMs, lost, released, diedMs, lossReports }) => {
      // After a data loss, the holder learns of it only from a response of the server that has lost the lock.
      const wasNeverTold = (ctx.mayOverlap || ctx.mayRegress) && !lost && released?.answer !== false;
      // A leader that steps down at its renew deadline releases its lock before it can lose it.
      const stepDownMs = lost?.reason.startsWith('NotLeaderError') ? lost.atMs : undefined;
      const untilMs = stepDownMs ?? releasingMs ?? lost?.atMs ?? retMs;
      return {
        key,
        who: actor,
        fence,
        share: EXCLUSIVE,
        fromMs: retMs,
        untilMs,
        lossReports,
        isExcused: diedMs !== undefined || wasNeverTold,
      };
    },
  );
  for (const problem of misreportedLosses(holds)) ctx.fail('I10', problem);
}

function runsAgainMs({ pauses }: History, actor: string, atMs: number): number {
  const pause = pauses.find(
    (candidate) => candidate.actor === actor && candidate.fromMs <= atMs && atMs <= candidate.toMs,
  );
  return pause?.toMs ?? atMs;
}

/** I4: measures from when the key was certainly free or its next holder requested it, whichever is later. */
function checkWakeUps(ctx: RunContext, holdings: readonly Holding[]): void {
  const inOrder = [...holdings].sort((one, other) => one.retMs - other.retMs);
  inOrder.forEach((holding, at) => {
    const before = inOrder[at - 1];
    if (!before) return;
    const { key, actor, invMs, retMs } = holding;
    // A waiter that gave up may have been granted the key at that moment, and released it.
    const givenUp = ctx.history.refusals.filter((refusal) => refusal.key === key && refusal.retMs < retMs);
    const fromMs = Math.max(
      invMs,
      freeMs(before),
      ctx.healedMs,
      ctx.freeFrom.get(key) ?? -Infinity,
      runsAgainMs(ctx.history, actor, freeMs(before)),
      ...givenUp.map((refusal) => refusal.retMs),
    );
    const gapMs = retMs - fromMs;
    const stolenMs = ctx.stolenMs([actor, before.actor], fromMs, retMs);
    ctx.measure('I4 gap', gapMs);
    ctx.measure('starved', Math.min(gapMs, stolenMs));
    if (gapMs - stolenMs > ctx.wakeUpMs)
      ctx.missDeadline(
        'I4',
        `${key} was free for ${ms(gapMs)} before ${actor} had it (starved for ${ms(stolenMs)})`,
      );
  });
}

/** When the key was free at the latest. */
function freeMs({ released, proofs, diedMs = -Infinity, retMs, ttlMs }: Holding): number {
  if (released?.answer === true) return released.retMs;
  const heardMs = Math.max(retMs, ...proofs.map((proof) => proof.heardMs));
  // A renewal may have been in flight when its sender crashed.
  return Math.max(heardMs, diedMs) + ttlMs;
}

function checkCalls(ctx: RunContext): void {
  const { history } = ctx;
  const settled = [...history.all, ...history.refusals];
  for (const { actor, key, invMs, retMs, waitMs } of settled) {
    const limitMs =
      (waitMs === 0 ? CALL_TIMEOUT_MS : waitMs) + GRACE_MS + pausedMs(history, actor, invMs, retMs);
    const stolenMs = ctx.stolenMs([actor], retMs - GRACE_MS, retMs);
    if (retMs - invMs > limitMs + stolenMs)
      ctx.missDeadline(
        'I8',
        `${key}: a call of ${actor} took ${ms(retMs - invMs)}, with a wait of ${waitMs} ms`,
      );
  }
  for (const { actor, key, releasingMs = NaN, released } of history.all) {
    if (!released) continue;
    const tookMs = released.retMs - releasingMs - pausedMs(history, actor, releasingMs, released.retMs);
    const stolenMs = ctx.stolenMs([actor], releasingMs, released.retMs);
    ctx.measure('release', tookMs);
    if (tookMs > CALL_TIMEOUT_MS + GRACE_MS + stolenMs)
      ctx.missDeadline('I8', `${key}: a release of ${actor} took ${ms(tookMs)}`);
    if (typeof released.answer === 'string' && ctx.isOurs && !KNOWN_ERRORS.test(released.answer))
      ctx.fail('I8', `${key}: a release of ${actor} was rejected with ${released.answer}`);
  }
  for (const { actor, key, error, message } of ctx.isOurs ? history.refusals : [])
    if (!KNOWN_ERRORS.test(error) && !KNOWN_ERRORS.test(`${error}: ${message}`))
      ctx.fail('I8', `${key}: ${actor} was refused with ${error}: ${message}`);
  for (const call of history.unsettled) ctx.missDeadline('I8', `${call} was never answered`);
}

function pausedMs({ pauses }: History, actor: string, fromMs: number, toMs: number): number {
  const ofActor = pauses.filter((pause) => pause.actor === actor);
  return ofActor.reduce(
    (sum, pause) => sum + Math.max(0, Math.min(toMs, pause.toMs) - Math.max(fromMs, pause.fromMs)),
    0,
  );
}

function byKey(holdings: readonly Holding[]): Holding[][] {
  const keys = new Map<string, Holding[]>();
  for (const holding of holdings) keys.set(holding.key, [...(keys.get(holding.key) ?? []), holding]);
  return [...keys.values()];
}

function ms(value: number): string {
  return `${value.toFixed(value < 10 ? 1 : 0)} ms`;
}
