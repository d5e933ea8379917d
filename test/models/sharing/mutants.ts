import type { Patch } from '../../faults/patching.js';

export interface Mutant {
  readonly name: string;
  /** The report that shows that the model has found it. */
  readonly violation: string;
  readonly patches: readonly Patch[];
}

const OVERLAP = 'two bodies overlap';
const BEFORE_COMMIT = "a call enters before the previous holder's transaction has ended";
const BEFORE_SCOPE_END = "a call enters before the previous holder's scope has ended";
const DEADLOCK = 'a call waits for itself';
const LEAK = 'a lock is never released';

function mutant(name: string, violation: string, file: string, find: string, replace: string): Mutant {
  return { name, violation, patches: [{ file: `core/${file}.ts`, find, replace }] };
}

function featureMutant(name: string, violation: string, file: string, find: string, replace: string): Mutant {
  return { name, violation, patches: [{ file: `locks/${file}.ts`, find, replace }] };
}

export const MUTANTS: readonly Mutant[] = [
  mutant(
    'a request frees the siblings of a transaction',
    BEFORE_COMMIT,
    'boundaries/lock-owners',
    'if (owners.add(boundary, aroundBoundary))',
    'if (!outerCalls.some(({ request }) => request) && owners.add(boundary, aroundBoundary))',
  ),
  mutant(
    'a scope is no owner of the locks that it retains',
    BEFORE_SCOPE_END,
    'boundaries/lock-owners',
    'if (owners.add(boundary, aroundBoundary))',
    "if (!('encloses' in boundary) && owners.add(boundary, aroundBoundary))",
  ),
  mutant(
    'a retained lock is shared while the call around it runs',
    OVERLAP,
    'boundaries/lock-owners',
    'this.addLease(lease, calls.slice(index + 1));',
    ';',
  ),
  mutant(
    'a waiter stays at the server when its own boundary gets the key',
    DEADLOCK,
    'boundaries/lease-sharing',
    'if (pass !== grantedPass) pass.restartIfShared(key);',
    ';',
  ),
  mutant(
    'the first call of a request stays at the server when the request gets the key',
    DEADLOCK,
    'boundaries/lease-sharing',
    'boundary.lonePass?.recall(this.service, key);',
    ';',
  ),
  mutant(
    'a nested call waits for the owners around its parent',
    DEADLOCK,
    'boundaries/lock-owners',
    '(!parent || outerLeases.includes(parent.lease))',
    'true',
  ),
  mutant(
    "a listener shares the locks of its emitter's transaction",
    BEFORE_COMMIT,
    'context/scope-storage',
    'inherited: caller?.transactions',
    'inherited: []',
  ),
  mutant(
    'a nested call starts although it is not awaited',
    OVERLAP,
    'boundaries/postponement',
    'const isAwaited = this.call.result?.isAwaited ?? true;',
    'const isAwaited = true;',
  ),
  mutant(
    'the listener of an awaited emitAsync waits for its emitter',
    DEADLOCK,
    'context/event-dispatch',
    'return result.attach(returned.finally(settle));',
    'return returned.finally(settle);',
  ),
  mutant(
    "a listener's transaction seems to surround the call of its emitter",
    BEFORE_COMMIT,
    'boundaries/transaction',
    'return !this.emitters.some(({ scopes }) => scopes.includes(scope));',
    'return true;',
  ),
  mutant(
    'a manual transaction reaches the next job',
    BEFORE_COMMIT,
    'context/scope-storage',
    'callerStorage.enterWith(before);',
    ';',
  ),
  mutant(
    'the transaction of a helper retains nothing',
    BEFORE_COMMIT,
    'boundaries/lease-sharing',
    'if (helpersMayRetain) lease.beforeEnd',
    'if (false) lease.beforeEnd',
  ),
  mutant(
    'the transactions of parallel helpers share a lock',
    BEFORE_COMMIT,
    'boundaries/inferred-transactions',
    'const { unambiguous } = this;',
    'const unambiguous = open(this.candidates);',
  ),
  mutant(
    'a boundary releases only its last lease',
    LEAK,
    'boundaries/boundary',
    'this.retainedLeases.splice(0)',
    'this.retainedLeases.splice(-1)',
  ),
  mutant(
    "a library's own transaction is taken for a helper's",
    'a transaction keeps an unrelated lock',
    'boundaries/transaction-tracking',
    'return enter(new Transaction(source, true), copyOfContext());',
    'return beginTransaction(source);',
  ),
  featureMutant(
    'a marker waits for a transaction that the work has not used',
    'finished work has no marker',
    'once/caller-transactions',
    'transaction.isUsedBy(lease) ||',
    'ManualTransaction.of(transaction) ||',
  ),
  featureMutant(
    'a marker does not wait for the commit',
    'unfinished work is reported as done',
    'once/once-attempt',
    'this.failure === undefined && this.uncommitted.size > 0',
    'false',
  ),
  featureMutant(
    'a rollback leaves a marker',
    'work that is not done has a marker',
    'once/once-attempt',
    "if (outcome !== 'committed')",
    'if (false)',
  ),
  featureMutant(
    'a duplicate in the same transaction waits for its commit',
    DEADLOCK,
    'once/once-gate',
    'this.answer(key, (waiter) => isRepeatedBy(attempt, waiter));',
    ';',
  ),
  featureMutant(
    'a load runs without its lock',
    'two loads overlap',
    'single-flight/flight',
    'this.steps.acquire(this.key, options, call)',
    "this.steps.acquire(this.key, { ...options, mode: 'shared', of: 0 }, call)",
  ),
];
