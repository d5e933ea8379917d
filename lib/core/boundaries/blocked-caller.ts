/**
 * Recognizes callers that wait for a holder which may itself be waiting for them. An "emitter" is the code that emitted
 * the event whose listener is the caller. A "boundary" is a request or transaction that keeps locks until it ends.
 */
import { CombinedSignal } from '../../common/async/abort.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import type { KeyList, NamedKey } from '../../common/input/key.js';
import type { AcquireFailure, AcquireResult } from '../acquire/acquire-failure.js';
import { keysHeldByCaller } from '../context/context.js';
import { HeldLease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { Emitter } from './caller-context.js';
import type { Caller } from './caller.js';
import { TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

/** How long a listener with an unlimited `wait` waits for an emitter that may be waiting for it. */
const AWAITED_EMITTER_MS = 5_000;

/** A finite wait ends by itself, and only `emitAsync` lets an emitter wait for its listeners. */
export function mayDeadlockWithEmitter(caller: Caller): boolean {
  return caller.options.waitMs === Infinity && emittersOf(caller).some(({ state }) => state !== undefined);
}

/**
 * Runs `acquire`, and fails it as busy if the caller is a listener that would wait forever for a key of its emitter.
 * The check runs every few seconds instead of at once, because the `await` may be in background work of the emitter.
 *
 * @example
 * await locks.using('a', async () => {
 *   await events.emitAsync('paid'); // a listener locks 'a' with wait: Infinity
 * });
 */
export async function limitListenerWait(
  service: object,
  clock: Clock,
  wanted: KeyList,
  caller: Caller,
  acquire: (options: ResolvedLockOptions) => Promise<AcquireResult>,
): Promise<AcquireResult> {
  const { options } = caller;
  const startMs = clock.now();
  const deadlock = new AbortController();
  let blocked: NamedKey | undefined;
  let timer: Timer;
  const check = (): void => {
    const awaited = emittersOf(caller).filter(({ state }) => state === 'awaited');
    const held = awaited.length > 0 ? keysOfEmitters(service, caller, awaited) : undefined;
    blocked = wanted.find(({ name }) => held?.has(name));
    if (blocked) deadlock.abort();
    else timer = clock.setTimer(check, AWAITED_EMITTER_MS, true);
  };
  timer = clock.setTimer(check, AWAITED_EMITTER_MS, true);
  const signal = new CombinedSignal([deadlock.signal, ...(options.signal ? [options.signal] : [])]);
  try {
    const result = await acquire({ ...options, signal: signal.signal });
    if (!blocked || result instanceof HeldLease) return result;
    // The abort came from `check`, not from the application, so the failure is reported as a busy lock.
    const verdict = { kind: 'busy', busy: {} } as const;
    return { name: blocked.name, waitedMs: clock.now() - startMs, verdict, heldLocally: true };
  } finally {
    timer.clear();
    signal.end();
  }
}

/**
 * Adds a likely cause to a failure, for its error message: a holder that may itself be waiting for the caller, or else
 * the keys that the caller held while it waited. Call in the caller's async context.
 */
export function explainFailure(service: object, failure: AcquireFailure, caller: Caller): AcquireFailure {
  const { name, verdict } = failure;
  const { transactions = [], suspended = [] } = caller.context ?? {};
  const haveKey = (holders: readonly Transaction[]): boolean =>
    keysOf(service, boundariesOf(holders)).includes(name);
  if (keysOfEmitters(service, caller, emittersOf(caller)).has(name))
    return { ...failure, blockedBy: 'emitter' };
  // A suspended transaction, such as the one around a `REQUIRES_NEW`, keeps its locks while it awaits the caller.
  if (haveKey([...suspended, ...transactions.filter(({ isActive }) => !isActive)]))
    return { ...failure, blockedBy: 'suspended-transaction' };
  // If the application's functions have begun and returned several transactions, the caller could be in any of them, so
  // the caller could not share their locks.
  const retained = keysOf(service, caller.boundaries);
  if (!retained.includes(name) && haveKey(caller.inferred.candidates.map(({ transaction }) => transaction)))
    return { ...failure, blockedBy: 'manual-transaction' };
  const others = retained.filter((key) => key !== name);
  // A caller that only waited for its turn at a shared lock was not blocked by the calls around it.
  const isLocalWait = failure.heldLocally && verdict.kind === 'busy' && verdict.busy.holder === undefined;
  const enclosing = isLocalWait ? [] : keysHeldByCaller(service);
  return { ...failure, callerHolds: [...new Set([...enclosing, ...others])] };
}

/** The keys that a listener must wait for: those of its emitters' locked calls, requests and transactions. */
function keysOfEmitters(service: object, caller: Caller, emitters: readonly Emitter[]): Set<string> {
  const scopes = emitters.flatMap((emitter) => emitter.scopes);
  // These transactions belong to the code that started the listener.
  const inherited = [
    ...(caller.context?.inherited ?? []),
    ...caller.inferred.inherited.map(({ transaction }) => transaction),
  ];
  // The listener can share the locks of its own boundaries, so those do not block it.
  const shared = caller.boundaries;
  return new Set([
    ...scopes.flatMap((scope) => (scope.open && scope.service === service ? scope.lease.keys : [])),
    ...keysOf(service, [
      ...emitters.flatMap(({ requests }) => requests),
      ...boundariesOf(inherited).filter((boundary) => !shared.includes(boundary)),
    ]),
  ]);
}

/** All boundaries of those transactions that are still open. */
function boundariesOf(transactions: readonly Transaction[]): AnyBoundary[] {
  return transactions.flatMap((one) => (one.isOpen ? TransactionBoundaries.of(one).all : []));
}

/** The keys that the boundaries retain, as their callers wrote them. */
function keysOf(service: object, boundaries: readonly AnyBoundary[]): string[] {
  return boundaries.flatMap((one) => [...(one.holdsOf(service)?.values() ?? [])].map(({ name }) => name));
}

/** The emitter of the running listener, followed by the emitters of the unsettled `emitAsync` calls around it. */
function emittersOf({ context }: Caller): Emitter[] {
  const emitters: Emitter[] = [];
  for (let next = context?.emitter; next; next = next.outer) emitters.push(next);
  return emitters;
}
