/**
 * The interface of library adapters. Tracked layers on top of each other, such as @nestjs-cls/transactional, TypeORM's
 * `transaction()` and its query runner, receive the same `Transaction`, so the lowest one can report the commit.
 *
 * The library "above" calls the library "beneath", and offers its transaction as the `opening` of the async context.
 * A "manual" transaction has separate begin and commit calls instead of a callback. A "helper" is an application
 * function that awaits something, begins one and returns it, so the helper's caller lacks it in its async context.
 */
import { isThenable, onSettled } from '../../common/async/on-settled.js';
import {
  callerContext,
  contextInside,
  contextStorage,
  copyOfContext,
  stillOpen,
  type CallerContext,
  type Opening,
} from './caller-context.js';
import { assertCommittable } from './commit-guard.js';
import { watchForEscape } from './escaped-client.js';
import { InferredTransactions } from './inferred-transactions.js';
import { ManualTransaction } from './manual-transaction.js';
import { enclosingRequestScopes } from './request-scope.js';
import { Transaction, type TransactionOutcome, type TransactionSource } from './transaction.js';

/** One call of a library's `transaction(callback)`. */
export class TransactionCall {
  /** Replaced when the library retries the callback. */
  transaction: Transaction;
  private readonly outer = copyOfContext();
  private readonly opening: Opening;
  private work: 'not-started' | 'running' | 'failed' | 'succeeded' = 'not-started';

  /** Joins the transaction that a library above is opening, or else creates one. */
  constructor(private readonly source: TransactionSource) {
    const joined = joinOpening(this.outer);
    // All layers share one list of further transactions, so that each sees the one that another begins for a retry.
    const others = joined && this.outer.opening?.others;
    this.transaction = joined ?? watchForEscape(new Transaction(source));
    this.opening = { transaction: this.transaction, isJoined: false, others: others ?? [] };
  }

  /**
   * Runs the application's callback inside the transaction. A synchronous callback stays synchronous. A lazy result,
   * such as a query builder, is awaited inside the transaction, as the library would await it.
   */
  run<T>(client: unknown, work: () => T, onSuccess?: () => void): T {
    // A second run is a retry, so the library has rolled back the first.
    if (this.work !== 'not-started') void this.transaction.end('rolled-back');
    if (!this.transaction.isOpen) this.transaction = this.transactionOfRetry();
    const { transaction } = this;
    this.work = 'running';
    // The offer ends here, because a transaction that begins from now on is a separate one.
    this.opening.isJoined = true;
    transaction.client = client;
    return onSettled(
      () => contextStorage.run(this.contextOfCallback(), () => unlessLockLost(transaction, work())),
      (failure) => {
        this.work = failure ? 'failed' : 'succeeded';
        transaction.client = undefined;
        if (!failure) onSuccess?.();
      },
    );
  }

  /** Calls the library, and offers the transaction to any tracked library beneath. The caller ends the transaction. */
  open<R>(callLibrary: (call: TransactionCall) => R): R {
    return contextStorage.run({ ...this.outer, opening: this.opening }, callLibrary, this);
  }

  /** Derives the outcome from the results of the library's call and of the application's callback. */
  outcomeOf(hasLibrarySucceeded: boolean): TransactionOutcome {
    // An error after a successful callback comes from the commit, which may still have taken effect.
    if (this.work === 'succeeded') return hasLibrarySucceeded ? 'committed' : 'unknown';
    // A library that succeeds without awaiting the callback may have committed a part of the work.
    return this.work === 'running' && hasLibrarySucceeded ? 'unknown' : 'rolled-back';
  }

  /**
   * The async context for the application's callback: inside this transaction and any others that the library has begun.
   * Builds on the original caller's context, because a pool may run the callback in the context of its previous user.
   */
  private contextOfCallback(): CallerContext {
    let context: CallerContext = { ...this.outer, opening: undefined };
    for (const other of stillOpen(this.opening.others)) context = contextInside(other, context);
    return contextInside(this.transaction, context);
  }

  /** The transaction that a library beneath has begun for the retry, or else a new one that the libraries above reuse. */
  private transactionOfRetry(): Transaction {
    const { others } = this.opening;
    const transaction = stillOpen(others).at(-1) ?? watchForEscape(new Transaction(this.source));
    if (!others.includes(transaction)) others.push(transaction);
    return transaction;
  }
}

/**
 * Tracks a callback transaction. `callLibrary` must pass the application's callback through `call.run`. Unless the
 * adapter ends it earlier, the transaction ends when `callLibrary` returns or its Promise settles.
 *
 * @example
 * runTransaction({ connection: db }, (call) => db.transaction((tx) => call.run(tx, () => work(tx))));
 */
export function runTransaction<R>(source: TransactionSource, callLibrary: (call: TransactionCall) => R): R {
  const call = new TransactionCall(source);
  return onSettled(
    () => call.open(callLibrary),
    (failure) => call.transaction.end(call.outcomeOf(!failure)),
  );
}

/**
 * Tracks a manual transaction. Call it synchronously in the library's begin method, before any `await`, and `end` the
 * result. It covers the rest of the running async function, and of its callers that have not awaited anything yet.
 */
export function beginTransaction(source: TransactionSource): Transaction {
  const outer = copyOfContext();
  // A tracked library above may be calling this one, and has then created the transaction already.
  const joined = joinOpening(outer);
  if (joined) return enter(joined, outer);
  const transaction = new Transaction(source, true);
  // If a library above is about to run a callback, as for a retry, that callback must be inside this transaction too.
  outer.opening?.others.push(transaction);
  ManualTransaction.track(transaction);
  return enter(transaction, outer);
}

/**
 * Tracks a transaction that one library method both begins and ends, such as TypeORM's `save()`. Only the hooks that the
 * method calls are inside it. The adapter must keep the method's async context from reaching the method's caller.
 */
export function beginLibraryTransaction(source: TransactionSource): Transaction {
  return enter(new Transaction(source, true), copyOfContext());
}

/** Puts the rest of the running code, and its continuations, inside the transaction. */
function enter(transaction: Transaction, outer: CallerContext): Transaction {
  const context = contextInside(transaction, outer);
  contextStorage.enterWith(context);
  transaction.onOutcome(() => {
    // The continuations keep this context object, so it is changed in place to resume the suspended transactions.
    Object.assign(context, {
      transactions: stillOpen(outer.transactions),
      suspended: stillOpen(outer.suspended),
    });
  });
  return transaction;
}

/** Calls the begin method of a library that runs on another tracked one, which then receives the same transaction. */
export function beginThrough<R>(transaction: Transaction, begin: () => R): R {
  const opening = { transaction, isJoined: false, others: [] };
  return contextStorage.run({ ...copyOfContext(), opening }, begin);
}

/**
 * The open transactions in which the caller's statements run, innermost first. One that a helper function has begun and
 * returned counts once the caller's request has run a statement in it.
 */
export function activeTransactions(): Transaction[] {
  return transactionsOfCaller(({ hasEscaped }) => hasEscaped);
}

/** Like `activeTransactions`, but includes a transaction that a helper may have begun and that is still unused. */
export function possibleTransactions(): Transaction[] {
  return transactionsOfCaller((manual) => manual.hasEscaped || !manual.hasDirectCaller);
}

/** The innermost transaction that the caller's work may be part of. */
export function currentTransaction(): Transaction | undefined {
  return possibleTransactions()[0];
}

/**
 * The active transactions in the async context, followed by the helper transactions that pass the filter. Helper
 * transactions that have the same connection are left out, because the caller could be in any of them.
 */
function transactionsOfCaller(accepts: (inferred: ManualTransaction) => boolean): Transaction[] {
  const context = callerContext();
  const { unambiguous } = new InferredTransactions(enclosingRequestScopes(), context);
  return [
    ...(context?.transactions.filter(({ isActive }) => isActive) ?? []),
    ...unambiguous.filter(accepts).map(({ transaction }) => transaction),
  ];
}

/** Takes the transaction that a library above is opening, if there is one. Only the first caller gets it. */
function joinOpening({ opening }: CallerContext): Transaction | undefined {
  if (!opening || opening.isJoined || !opening.transaction.isOpen) return undefined;
  opening.isJoined = true;
  return opening.transaction;
}

/**
 * Fails a callback whose lock is lost, so that its library rolls back. Also starts a lazy thenable, such as a query
 * builder, in the current async context.
 */
function unlessLockLost<T>(transaction: Transaction, value: T): T {
  const check = <V>(result: V): V => {
    assertCommittable(transaction);
    return result;
  };
  return isThenable(value) ? (Promise.resolve(value).then(check) as T) : check(value);
}
