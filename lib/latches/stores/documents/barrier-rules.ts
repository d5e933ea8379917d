import type { Arrival, Standing } from '../../steps.js';
import type { Change, Rule } from './cells.js';
import { hear, hearing, type Ears } from './ears.js';

const REMEMBERED_MS = 60_000;
/** Of those who have come and gone; who has not heard of it by then is told that the round went on without it. */
const MOST_REMEMBERED = 1_000;
const IDLE_MS = 604_800_000;

/** As in `redis/time.lua`. */
interface Barrier {
  round: number;
  parties: number;
  /** Who waits → until when its lease lasts. */
  here: Record<string, number>;
  /** What became of those who have left, the oldest first. */
  over: Record<string, Standing & { readonly untilMs: number }>;
  broken?: { readonly round: number; readonly missing: number; readonly untilMs: number } | undefined;
  ears: Ears;
}

/** The steps of `redis/arrive.lua`. */
export function arrive(arrival: Arrival, ear: string): Rule<Barrier, Standing> {
  const { id, parties, ttlMs, round: seen } = arrival;
  const least = Math.max(seen, arrival.over + 1);
  return (found, nowMs) => {
    const barrier = found ?? { round: least, parties, here: {}, over: {}, ears: {} };
    const over = conclusionOf(barrier, id);
    if (over) return { answer: over };
    purge(barrier, nowMs, ttlMs);
    if (least > barrier.round) Object.assign(barrier, { round: least, here: {} });
    else if (seen > 0 && seen < barrier.round) return { answer: { kind: 'missed', round: seen, number: 0 } };
    const { broken, round } = barrier;
    if (broken && broken.untilMs > nowMs)
      return { answer: { kind: 'broken', round: broken.round, number: broken.missing } };
    const others = Object.keys(barrier.here).filter((other) => other !== id).length;
    if (others > 0 && barrier.parties !== parties)
      return { answer: { kind: 'other', round, number: barrier.parties } };
    barrier.parties = parties;
    // to say it again each time would be a write for each look
    const isFresh = (barrier.here[id] ?? 0) > nowMs + (ttlMs * 2) / 3;
    if (!isFresh) barrier.here[id] = nowMs + ttlMs;
    if (others + 1 >= parties) return finish(barrier, { kind: 'passed', round, number: 0 }, nowMs);
    const answer: Standing = { kind: 'waiting', round, number: others + 1 };
    return hear(barrier, ear, nowMs) || !isFresh ? kept(barrier, answer, nowMs) : { answer };
  };
}

/** The steps of `redis/leave.lua`. */
export function leave({ id, parties, ttlMs }: Arrival, breaksMs: number): Rule<Barrier, Standing> {
  return (found, nowMs) => {
    const barrier = found ?? { round: 1, parties, here: {}, over: {}, ears: {} };
    const over = conclusionOf(barrier, id);
    if (over) return { answer: over };
    purge(barrier, nowMs, ttlMs);
    const { round } = barrier;
    const missing = Math.max(parties - Object.keys(barrier.here).length, 0);
    const isThere = id in barrier.here;
    delete barrier.here[id];
    const answer: Standing = { kind: 'left', round, number: missing };
    barrier.over[id] = { ...answer, untilMs: nowMs + REMEMBERED_MS };
    if (!isThere || breaksMs === 0) return kept(barrier, answer, nowMs);
    barrier.broken = { round, missing, untilMs: nowMs + breaksMs };
    return { ...finish(barrier, { kind: 'broken', round, number: missing }, nowMs), answer };
  };
}

export function reset(round: number): Rule<Barrier, boolean> {
  return (barrier, nowMs) => {
    const { broken } = barrier ?? {};
    if (!barrier || !broken || broken.untilMs <= nowMs || broken.round !== round) return { answer: false };
    barrier.broken = undefined;
    return kept(barrier, true, nowMs);
  };
}

function conclusionOf({ over }: Barrier, id: string): Standing | undefined {
  const known = over[id];
  return known && { kind: known.kind, round: known.round, number: known.number };
}

/** All who are there hear the same, and the next round begins. */
function finish(barrier: Barrier, standing: Standing, nowMs: number): Change<Standing> {
  for (const id of Object.keys(barrier.here))
    barrier.over[id] = { ...standing, untilMs: nowMs + REMEMBERED_MS };
  const tells = hearing(barrier.ears, nowMs);
  Object.assign(barrier, { here: {}, ears: {}, round: standing.round + 1 });
  return { ...kept(barrier, standing, nowMs), tells };
}

function purge(barrier: Barrier, nowMs: number, ttlMs: number): void {
  for (const [id, untilMs] of Object.entries(barrier.here)) {
    if (untilMs <= nowMs) delete barrier.here[id];
    else barrier.here[id] = Math.min(untilMs, nowMs + ttlMs);
  }
  const over = Object.entries(barrier.over);
  const tooMany = over.length - MOST_REMEMBERED;
  for (const [nth, [id, { untilMs }]] of over.entries()) {
    if (nth >= tooMany && untilMs > nowMs) break;
    delete barrier.over[id];
  }
}

function kept<T>(state: Barrier, answer: T, nowMs: number): Change<T> {
  return { answer, cell: { state, untilMs: nowMs + IDLE_MS } };
}
