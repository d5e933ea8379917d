/** Recognizes callers that wait for a holder which may itself be waiting for them. */
import { CombinedSignal } from '../../common/abort.js';
import type { Clock, Timer } from '../../common/clock.js';
import type { KeyList, NamedKey } from '../../common/key.js';
import type { AcquireFailure } from '../acquire/acquire-failure.js';
import { keysHeldByCaller } from '../context/context.js';
import { HeldLease } from '../lease/lease.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { Emitter } from './caller-context.js';
import type { Caller } from './caller.js';
import { TransactionBoundaries, type AnyBoundary } from './transaction-boundaries.js';
import type { Transaction } from './transaction.js';

/** How long a listener with an unlimited `wait` waits for an emitter that may be waiting for it. */
const AWAITED_EMITTER_MS = 5_000;

type Result = HeldLease | AcquireFailure;

/**
 * Ends an unlimited wait for an emitter whose `emitAsync` is awaited. It cannot end at once, because the code that
 * awaits may run beside the holder, which then releases the key.
 */
export async function limitListenerWait(
  service: object,
  clock: Clock,
  wanted: KeyList,
  caller: Caller,
  obtain: (options: ResolvedLockOptions) => Promise<Result>,
): Promise<Result> {
  const { options } = caller;
  if (options.waitMs !== Infinity || emittersOf(caller).every(({ state }) => state === undefined))
    return obtain(options);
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
    const result = await obtain({ ...options, signal: signal.signal });
    if (!blocked || result instanceof HeldLease) return result;
    const verdict = { kind: 'busy', busy: {} } as const;
    return { name: blocked.name, waitedMs: clock.now() - startMs, verdict, heldLocally: true };
  } finally {
    timer.clear();
    signal.end();
  }
}

/** Adds the reason why the holder may be waiting for this caller. Call in the caller's async context. */
export function explainFailure(
  service: object,
  failure: AcquireFailure,
  caller: Caller,
  isStrict: boolean,
): AcquireFailure {
  const { name, verdict } = failure;
  const { transactions = [], suspended = [] } = caller.context ?? {};
  const retains = (owners: readonly Transaction[]): boolean =>
    keysOf(service, boundariesOf(owners)).includes(name);
  if (isStrict && keysOfEmitters(service, caller, emittersOf(caller)).has(name))
    return { ...failure, blockedBy: 'emitter' };
  if (retains([...suspended, ...transactions.filter(({ isActive }) => !isActive)]))
    return { ...failure, blockedBy: 'suspended-transaction' };
  const retained = keysOf(service, caller.boundaries);
  if (!retained.includes(name) && retains(caller.inferred.candidates.map(({ transaction }) => transaction)))
    return { ...failure, blockedBy: 'manual-transaction' };
  const others = retained.filter((key) => key !== name);
  // It waited for its turn at a lock that it may share, so it is not its own obstacle.
  const isLocalWait = failure.heldLocally && verdict.kind === 'busy' && verdict.busy.holder === undefined;
  const enclosing = isLocalWait ? [] : keysHeldByCaller(service);
  return { ...failure, callerHolds: [...new Set([...enclosing, ...others])] };
}

/** The keys that these emitters hold, or the transactions that the caller is detached from. */
function keysOfEmitters(service: object, caller: Caller, emitters: readonly Emitter[]): Set<string> {
  const scopes = emitters.flatMap((emitter) => emitter.scopes);
  const inherited = [
    ...(caller.context?.inherited ?? []),
    ...caller.inferred.inherited.map(({ transaction }) => transaction),
  ];
  const shared = caller.boundaries;
  return new Set([
    ...scopes.flatMap((scope) => (scope.open && scope.service === service ? scope.lease.keys : [])),
    ...keysOf(service, [
      ...emitters.flatMap(({ requests }) => requests),
      ...boundariesOf(inherited).filter((boundary) => !shared.includes(boundary)),
    ]),
  ]);
}

function boundariesOf(transactions: readonly Transaction[]): AnyBoundary[] {
  return transactions.flatMap((one) => (one.isOpen ? TransactionBoundaries.of(one).all : []));
}

function keysOf(service: object, boundaries: readonly AnyBoundary[]): string[] {
  return boundaries.flatMap((one) => [...(one.holdsOf(service)?.values() ?? [])].map(({ name }) => name));
}

/** Innermost first. */
function emittersOf({ context }: Caller): Emitter[] {
  const emitters: Emitter[] = [];
  for (let next = context?.emitter; next; next = next.outer) emitters.push(next);
  return emitters;
}
