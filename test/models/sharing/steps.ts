/** The steps of which programs are made. To extend the model, add a generator to `STEPS` and its rule to the oracle. */
import { LockConfigurationError } from '../../../lib/common/errors/errors.js';
import { runAsHandler } from '../../../lib/core/boundaries/handler-scope.js';
import {
  beginLibraryTransaction,
  beginTransaction,
} from '../../../lib/core/boundaries/transaction-tracking.js';
import { TransactionBoundaries } from '../../../lib/core/boundaries/transaction-boundaries.js';
import type { Transaction } from '../../../lib/core/boundaries/transaction.js';
import { dispatchAwaitable, dispatchDetached } from '../../../lib/core/context/event-dispatch.js';
import type { Locks } from '../../../lib/core/locks.js';
import { confine, detached } from '../../../lib/core/context/scope-storage.js';
import { trackTransaction } from '../../../lib/core/context/transaction.js';
import type { Random } from '../simulator/random.js';
import { insideOwnKey } from './once-steps.js';
import type { Position, Unit } from './oracle.js';
import { PlannedError, type World } from './world.js';

export interface Step {
  /** Its source, for reports. */
  readonly text: string;
  run(world: World, position: Position): Promise<unknown>;
}

/** The state of the generator at one step. */
export interface Draft {
  readonly random: Random;
  /** How many more levels may follow. */
  readonly depth: number;
  readonly isInScope: boolean;
  /** Replaces the locked calls. A program has one kind, because two would have to agree on an order. */
  readonly call?: ((draft: Draft, body: Step) => Step) | undefined;
}

type Generator = (draft: Draft) => Step;

/** Every call that needs `b` also needs `a`, so no order of calls is a deadlock that the program has to avoid. */
const KEYS: readonly [string[], ...string[][]] = [['a'], ['a'], ['a', 'b']];
const NOTHING: Step = { text: '', run: async () => undefined };

/** Each with its weight. */
const STEPS: readonly (readonly [number, Generator])[] = [
  [3, (draft) => guardedCall(draft, NOTHING)],
  [5, (draft) => guardedCall(draft, inner(draft))],
  [1, (draft) => insideOwnKey(draft, inner(draft))],
  [3, scope],
  [1, retainedBelowCall],
  [4, callbackTransaction],
  [2, (draft) => manualTransaction(draft, 'after an await')],
  [2, helperTransaction],
  [1, parallelHelpers],
  [2, libraryTransaction],
  [1, besideLibraryTransaction],
  [1, besideUnusedHelper],
  [1, workerLoop],
  [1, listeners],
  [1, detachedWork],
  [1, failure],
  [6, parallel],
  [4, serial],
];

/** Only locked calls can be nested calls of each other. */
const NESTING_STEPS: typeof STEPS = [
  [2, awaitedListeners],
  [2, ignoredCall],
];

export function generate(draft: Draft): Step {
  if (draft.depth === 0) return guardedCall(draft, NOTHING);
  const steps = draft.call ? STEPS : [...STEPS, ...NESTING_STEPS];
  const weighted = steps.flatMap(([weight, generator]) => Array<Generator>(weight).fill(generator));
  return draft.random.pick(weighted as [Generator, ...Generator[]])(draft);
}

function inner(draft: Draft, changes: Partial<Draft> = {}): Step {
  return generate({ ...draft, depth: draft.depth - 1, ...changes });
}

function guardedCall(draft: Draft, body: Step): Step {
  return (draft.call ?? lockedCall)(draft, body);
}

export function lockedCall(
  { random, isInScope }: Draft,
  body: Step,
  serviceOf = ({ locks }: World): Locks => locks,
  isIgnored = false,
): Step {
  const keys = random.pick(KEYS);
  const turns = random.integer(0, 2);
  const holdUntil = random.pick([undefined, undefined, isInScope ? 'request' : undefined, 'return'] as const);
  const isLease = body === NOTHING && !isIgnored && random.chance(0.15);
  const options = { wait: Infinity, ...(holdUntil && { holdUntil }) };
  return {
    text: `${isLease ? 'acquire' : 'using'}[${[keys.join('+'), holdUntil ?? [], turns].flat().join()}](${body.text})`,
    run: async (world, position) => {
      const { units, inherited, calls } = position;
      const transactions = [...units, ...inherited].filter(({ kind }) => kind === 'transaction');
      const request = units.findLast(({ kind, isOpen }) => kind === 'scope' && isOpen);
      const writesTo = [
        ...(holdUntil === 'return' ? [] : transactions),
        ...(holdUntil === 'request' && request && !isIgnored ? [request] : []),
      ];
      const call = {};
      const work = async (): Promise<void> => {
        world.oracle.enter(call, keys, position, writesTo);
        try {
          if (holdUntil !== 'return') for (const { query } of transactions) query?.();
          await world.pause(turns);
          await body.run(world, { ...position, calls: [...calls, call] });
        } finally {
          world.oracle.leave(call);
        }
      };
      const rethrow = (error: unknown): void => {
        // Work that a failure has orphaned may outlive its scope.
        if (!(error instanceof LockConfigurationError) || request?.isOpen) throw error;
      };
      if (isIgnored) return void world.spawn(serviceOf(world).using(keys, options, work).catch(rethrow));
      try {
        // The statements under a bare lease are in no scope, so nothing ties them to a helper's transaction.
        if (!isLease || transactions.some(({ query }) => query))
          return await serviceOf(world).using(keys, options, work);
        const lease = await serviceOf(world).acquire(keys, options);
        await work().finally(() => lease.release());
      } catch (error) {
        rethrow(error);
      }
    },
  };
}

/** A call that its parent starts and never awaits. It must not overlap any call around it. */
function ignoredCall(draft: Draft): Step {
  const call = lockedCall(draft, NOTHING, undefined, true);
  const rest = inner(draft);
  return lockedCall(draft, {
    text: `void ${call.text}, ${rest.text}`,
    run: async (world, position) => {
      await call.run(world, { ...position, calls: [] });
      await rest.run(world, position);
    },
  });
}

/** The listeners of an awaited `emitAsync` are nested calls. */
function awaitedListeners(draft: Draft): Step {
  const both = together([handler(inner(draft)), handler(inner(draft))], draft.random.integer(0, 1));
  return {
    text: `await emitAsync(${both.text})`,
    run: async (world, position) => await dispatchAwaitable(() => both.run(world, position)),
  };
}

/** A scope gets the key from a nested call, while the call around that one still runs and a sibling waits. */
function retainedBelowCall(outer: Draft): Step {
  const draft = { ...outer, isInScope: true };
  const pause: Step = { text: 'pause', run: (world) => world.pause(3) };
  const parent = guardedCall(draft, together([guardedCall(draft, NOTHING), pause], 0));
  return scope(draft, together([parent, guardedCall(draft, NOTHING)], 1));
}

function scope(draft: Draft, body = inner(draft, { isInScope: true })): Step {
  const turns = draft.random.integer(1, 3);
  return {
    text: `scope[${turns}](${body.text})`,
    run: (world, position) =>
      world.locks.scope(() => runUnit({ kind: 'scope', isOpen: true }, body, turns, world, position)),
  };
}

/** Runs the body in the unit, and ends the unit some turns later, as a commit or rollback does. */
async function runUnit(
  unit: Unit,
  body: Step,
  turns: number,
  world: World,
  position: Position,
): Promise<void> {
  try {
    await body.run(world, { ...position, units: [...position.units, unit] });
  } catch (error) {
    // manual transactions commit regardless
    unit.isRolledBack = unit.kind === 'transaction' && !unit.query;
    throw error;
  } finally {
    await world.pause(turns);
    unit.isOpen = false;
  }
}

function databaseOf(world: World, { units, inherited }: Position): object {
  return world.database([...units, ...inherited].filter(({ kind }) => kind === 'transaction').length);
}

function callbackTransaction(draft: Draft): Step {
  const body = inner(draft);
  const turns = draft.random.integer(1, 3);
  return {
    text: `transaction[${turns}](${body.text})`,
    run: (world, position) =>
      trackTransaction({ connection: databaseOf(world, position), transaction: (work) => work({}) }, () =>
        runUnit({ kind: 'transaction', isOpen: true }, body, turns, world, position),
      ),
  };
}

/** `at once` also puts the caller inside the transaction, so that caller must be a loop that confines it. */
function manualTransaction(
  draft: Draft,
  begins: 'at once' | 'after an await' | 'in a helper',
  body = inner(draft),
): Step {
  const turns = draft.random.integer(1, 3);
  return {
    text: `begin[${begins},${turns}](${body.text})`,
    run: async (world, position) => {
      const source = { connection: databaseOf(world, position) };
      const helper = async (): Promise<Transaction> => {
        await world.pause(1);
        return beginTransaction(source);
      };
      if (begins === 'after an await') await world.pause(1);
      const transaction = begins === 'in a helper' ? await helper() : beginTransaction(source);
      const unit: Unit = { kind: 'transaction', isOpen: true, query: () => transaction.noteStatement() };
      try {
        await runUnit(unit, body, turns, world, position);
      } finally {
        await transaction.end('committed');
      }
    },
  };
}

function handler(body: Step): Step {
  return {
    text: `handler(${body.text})`,
    run: (world, position) => runAsHandler(() => body.run(world, position)),
  };
}

function helperTransaction(draft: Draft): Step {
  return handler(manualTransaction(draft, 'in a helper'));
}

/** With one call each: a second call could not tell which of the two has the key, and would wait. */
function parallelHelpers(draft: Draft): Step {
  const one = (): Step => manualTransaction(draft, 'in a helper', guardedCall(draft, NOTHING));
  return handler(together([one(), one()], 0));
}

/** Like TypeORM's `save()`, whose hook is the body. */
function libraryTransaction(draft: Draft, body = inner(draft)): Step {
  const turns = draft.random.integer(1, 3);
  const save: Step['run'] = async (world, position) => {
    const transaction = beginLibraryTransaction({ connection: databaseOf(world, position) });
    const unit: Unit = { kind: 'transaction', isOpen: true };
    try {
      await runUnit(unit, body, turns, world, position);
    } finally {
      await transaction.end(unit.isRolledBack ? 'rolled-back' : 'committed');
    }
  };
  return {
    text: `save[${turns}](${body.text})`,
    run: (world, position) => confine(() => save(world, position)),
  };
}

/** The body runs while a library's own transaction is open in the same handler. That transaction then fails. */
function besideLibraryTransaction(draft: Draft): Step {
  const body = inner(draft);
  return handler({
    text: `besideFailingSave(${body.text})`,
    run: async (world, position) => {
      const transaction = confine(() => beginLibraryTransaction({ connection: {} }));
      try {
        await body.run(world, position);
      } finally {
        if (TransactionBoundaries.of(transaction).all.some(({ holdsLocks }) => holdsLocks))
          world.oracle.violations.add('a transaction keeps an unrelated lock');
        await transaction.end('rolled-back');
      }
    },
  });
}

/** A call runs while a helper's transaction, which it does not use, is open. That transaction then fails. */
function besideUnusedHelper(draft: Draft): Step {
  const call = guardedCall(draft, NOTHING);
  return handler({
    text: `besideFailingHelper(${call.text})`,
    run: async (world, position) => {
      const transaction = confine(() => beginTransaction({ connection: {} }));
      await call.run(world, position).finally(() => transaction.end('rolled-back'));
    },
  });
}

/** Starts a job that begins a transaction synchronously, and the next job from the same async context. */
function workerLoop(draft: Draft): Step {
  return together([handler(manualTransaction(draft, 'at once')), handler(inner(draft))], 0);
}

function listeners(draft: Draft): Step {
  return unawaited('emit', workerLoop({ ...draft, isInScope: false }), dispatchDetached);
}

function detachedWork(draft: Draft): Step {
  const outside = { ...draft, isInScope: false };
  const body = draft.random.chance(0.3) ? manualTransaction(outside, 'at once') : inner(outside);
  return unawaited('detached', body, detached);
}

function unawaited(name: string, body: Step, detach: typeof detached): Step {
  return {
    text: `${name}(${body.text})`,
    run: async (world, { units, inherited }) => {
      const transactions = [...inherited, ...units.filter(({ kind }) => kind === 'transaction')];
      void world.spawn(detach(() => body.run(world, { calls: [], units: [], inherited: transactions })));
    },
  };
}

function failure(draft: Draft): Step {
  const before = inner(draft);
  return {
    text: `${before.text}; throw`,
    run: async (world, position) => {
      await before.run(world, position);
      throw new PlannedError();
    },
  };
}

function parallel(draft: Draft): Step {
  return together([inner(draft), inner(draft)], draft.random.integer(0, 2));
}

/** Like `Promise.all`: after a failure, the other branches continue as orphans. */
export function together(branches: readonly Step[], staggerTurns: number): Step {
  return {
    text: `all[${staggerTurns}](${branches.map(({ text }) => text).join(' | ')})`,
    run: (world, position) =>
      Promise.all(
        branches.map((branch, index) => {
          const start = (): Promise<unknown> => branch.run(world, position);
          return world.spawn(
            index * staggerTurns > 0 ? world.pause(index * staggerTurns).then(start) : start(),
          );
        }),
      ),
  };
}

/** The second step also runs after a planned failure of the first. */
function serial(draft: Draft): Step {
  const [first, second] = [inner(draft), inner(draft)];
  return {
    text: `${first.text}, ${second.text}`,
    run: async (world, position) => {
      await world.spawn(first.run(world, position)).catch(() => undefined);
      await second.run(world, position);
    },
  };
}
