/** Barrier operations as updates of a stored document. */
import type { Arrival, BarrierStatus } from '../../latch-store.js';
import type { Change, Rule } from './atomic-document-store.js';
import { subscribe, activeSubscribers, type Subscribers } from './subscribers.js';

const RESULT_TTL_MS = 60_000;
/** A party whose result is evicted before it polls gets `missed`. */
const MAX_RESULTS = 1_000;
const IDLE_MS = 604_800_000;

/** The stored format, whose field names must not change. It mirrors `redis/prelude.lua`. */
interface Barrier {
  round: number;
  parties: number;
  /** The waiting parties: id → the expiry of its lease. */
  here: Record<string, number>;
  /** The longest TTL among the parties since none was waiting. A barrier stored before 0.3 lacks it. */
  maxTtlMs?: number;
  /**
   * The results of the parties whose wait is over, by id and oldest first. A party learns its result by polling, when
   * the next round may have begun, so the result is kept for it. That also makes a repeated request idempotent.
   */
  over: Record<string, BarrierStatus & { readonly untilMs: number }>;
  /** Set when a party has given up: until `untilMs`, every arrival fails. */
  broken?: { readonly round: number; readonly missing: number; readonly untilMs: number } | undefined;
  /** The subscribers: the processes to notify when the round ends. */
  ears: Subscribers;
}

/** Mirrors `redis/arrive.lua`, but records no refusal: a delayed write fails once the document has changed. */
export function arrive(arrival: Arrival, subscriber: string): Rule<Barrier, BarrierStatus> {
  const { id, parties, ttlMs, round: seen } = arrival;
  const minRound = Math.max(seen, arrival.endedRound + 1);
  return (found, nowMs) => {
    const barrier = found ?? emptyBarrier(minRound, parties);
    const recorded = resultOf(barrier, id);
    if (recorded) return { result: recorded };
    for (const other of arrival.acknowledged ?? []) delete barrier.over[other];
    purge(barrier, nowMs, ttlMs);
    // A party that knows of a later round than the document shows that the server has lost data. One that was waiting in
    // an earlier round, and has no result, was not counted when that round ended.
    if (minRound > barrier.round) Object.assign(barrier, { round: minRound, here: {} });
    else if (seen > 0 && seen < barrier.round) return { result: { kind: 'missed', round: seen, number: 0 } };
    const { broken, round } = barrier;
    if (broken && broken.untilMs > nowMs)
      return { result: { kind: 'broken', round: broken.round, number: broken.missing } };
    const others = Object.keys(barrier.here).filter((other) => other !== id).length;
    if (others > 0 && barrier.parties !== parties)
      return { result: { kind: 'other', round, number: barrier.parties } };
    barrier.parties = parties;
    barrier.maxTtlMs = Math.max(ttlMs, others > 0 ? (barrier.maxTtlMs ?? 0) : 0);
    // Every poll is an arrival. To save writes, it renews the party's lease only after a third of it has passed.
    const isFresh = (barrier.here[id] ?? 0) > nowMs + (ttlMs * 2) / 3;
    if (!isFresh) barrier.here[id] = nowMs + ttlMs;
    if (others + 1 >= parties) return finish(barrier, { kind: 'passed', round, number: 0 }, nowMs);
    const result: BarrierStatus = { kind: 'waiting', round, number: others + 1 };
    return subscribe(barrier, subscriber, nowMs) || !isFresh ? save(barrier, result, nowMs) : { result };
  };
}

/**
 * Removes a party that gives up. Mirrors `redis/leave.lua`.
 *
 * @param breaksMs how long the barrier then stays broken; with 0, the other parties keep waiting
 */
export function leave({ id, parties, ttlMs }: Arrival, breaksMs: number): Rule<Barrier, BarrierStatus> {
  return (found, nowMs) => {
    const barrier = found ?? emptyBarrier(1, parties);
    const recorded = resultOf(barrier, id);
    if (recorded) return { result: recorded };
    purge(barrier, nowMs, ttlMs);
    const { round } = barrier;
    const missing = Math.max(parties - Object.keys(barrier.here).length, 0);
    const isWaiting = id in barrier.here;
    delete barrier.here[id];
    const result: BarrierStatus = { kind: 'left', round, number: missing };
    barrier.over[id] = { ...result, untilMs: nowMs + RESULT_TTL_MS };
    if (!isWaiting || breaksMs === 0) return save(barrier, result, nowMs);
    barrier.broken = { round, missing, untilMs: nowMs + breaksMs };
    return { ...finish(barrier, { kind: 'broken', round, number: missing }, nowMs), result };
  };
}

export function reset(round: number): Rule<Barrier, boolean> {
  return (barrier, nowMs) => {
    const { broken } = barrier ?? {};
    if (!barrier || !broken || broken.untilMs <= nowMs || broken.round !== round) return { result: false };
    barrier.broken = undefined;
    return save(barrier, true, nowMs);
  };
}

function emptyBarrier(round: number, parties: number): Barrier {
  return { round, parties, here: {}, over: {}, ears: {} };
}

function resultOf({ over }: Barrier, id: string): BarrierStatus | undefined {
  const known = over[id];
  return known && { kind: known.kind, round: known.round, number: known.number };
}

/** Records one result for all waiting parties and starts the next round. */
function finish(barrier: Barrier, status: BarrierStatus, nowMs: number): Change<BarrierStatus> {
  for (const id of Object.keys(barrier.here))
    barrier.over[id] = { ...status, untilMs: nowMs + RESULT_TTL_MS };
  const notify = activeSubscribers(barrier.ears, nowMs);
  Object.assign(barrier, { here: {}, ears: {}, round: status.round + 1 });
  return { ...save(barrier, status, nowMs), notify };
}

/**
 * Removes expired parties, as `redis/barrier.lua` does, and old results. After the server's clock has been set back, a
 * lease would last too long, so none may end later than the longest TTL from now.
 */
function purge(barrier: Barrier, nowMs: number, ttlMs: number): void {
  const latestMs = nowMs + Math.max(ttlMs, barrier.maxTtlMs ?? 0);
  for (const [id, untilMs] of Object.entries(barrier.here)) {
    if (untilMs <= nowMs) delete barrier.here[id];
    else barrier.here[id] = Math.min(untilMs, latestMs);
  }
  const over = Object.entries(barrier.over);
  const tooMany = over.length - MAX_RESULTS;
  for (const [nth, [id, { untilMs }]] of over.entries()) {
    if (nth >= tooMany && untilMs > nowMs) break;
    delete barrier.over[id];
  }
}

function save<T>(state: Barrier, result: T, nowMs: number): Change<T> {
  return { result, document: { state, untilMs: nowMs + IDLE_MS } };
}
