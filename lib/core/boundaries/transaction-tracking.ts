/**
 * The interface of library adapters. Tracked layers on top of each other, such as @nestjs-cls/transactional, TypeORM's
 * `transaction()` and its query runner, receive the same `Transaction`, so the lowest one can report the commit.
 */
import { isPromise } from 'node:util/types';
import { enterStore } from '../../common/enter-store.js';
import {
  callerContext,
  contextInside,
  contextStorage,
  copyOfContext,
  stillOpen,
  type CallerContext,
  type Opening,
} from './caller-context.js';
import { watchForEscape } from './escaped-client.js';
import { InferredTransactions } from './inferred-transactions.js';
import { ManualTransaction, startTrackingManualTransactions } from './manual-transaction.js';
import { enclosingRequestScopes } from './request-scope.js';
import { Transaction, type TransactionOutcome, type TransactionSource } from './transaction.js';

/** One call of a library's callback form. */
export class TransactionCall {
  /** Replaced when the library retries the callback. */
  transaction: Transaction;
  private readonly outer = copyOfContext();
  private readonly opening: Opening;
  private work: 'not-started' | 'running' | 'failed' | 'succeeded' = 'not-started';

  constructor(private readonly source: TransactionSource) {
    const joined = joinOpening(this.outer);
    const others = joined && this.outer.opening?.others;
    this.transaction = joined ?? watchForEscape(new Transaction(source));
    this.opening = { transaction: this.transaction, isJoined: false, others: others ?? [] };
  }

  /**
   * Runs the application's callback inside the transaction. A synchronous callback stays synchronous. A lazy result,
   * such as a query builder, is awaited inside the transaction, as the library would await it.
   */
  run<T>(client: unknown, work: () => T): T {
    if (this.work !== 'not-started') void this.transaction.end('rolled-back');
    if (!this.transaction.isOpen) this.transaction = this.nextAttempt();
    const { transaction } = this;
    // Not from the current context, which may be that of a pool's previous user.
    const context = [...stillOpen(this.opening.others), transaction].reduce<CallerContext>(
      (outer, one) => contextInside(one, outer),
      { ...this.outer, opening: undefined },
    );
    this.work = 'running';
    this.opening.isJoined = true;
    transaction.client = client;
    return whenSettled(
      () => contextStorage.run(context, () => (this.source.isSynchronous ? work() : startThenable(work()))),
      (isOk) => {
        this.work = isOk ? 'succeeded' : 'failed';
        transaction.client = undefined;
        return undefined;
      },
      !this.source.isSynchronous,
    );
  }

  /** @internal */
  start<R>(open: (call: TransactionCall) => R): R {
    return whenSettled(
      () => contextStorage.run({ ...this.outer, opening: this.opening }, open, this),
      (isOk) => this.transaction.end(this.outcomeOf(isOk)),
      !this.source.isSynchronous,
    );
  }

  /** A layer beneath may have begun the transaction of this attempt already. */
  private nextAttempt(): Transaction {
    const { others } = this.opening;
    const transaction = stillOpen(others).at(-1) ?? watchForEscape(new Transaction(this.source));
    if (!others.includes(transaction)) others.push(transaction);
    return transaction;
  }

  private outcomeOf(isOk: boolean): TransactionOutcome {
    if (this.work === 'succeeded') return isOk ? 'committed' : 'unknown';
    return this.work === 'running' && isOk ? 'unknown' : 'rolled-back';
  }
}

/**
 * Tracks a callback transaction. `open` calls the library, and passes the application's callback through `call.run`.
 *
 * Unless the adapter has ended it, the transaction ends when `open` returns or its Promise settles: as committed if it
 * and the callback succeeded, as unknown if only the callback did, and otherwise as rolled back. Any other thenable is
 * returned untouched, because it may be lazy, and the adapter must end its transaction.
 *
 * @example
 * runTransaction({ connection: db }, (call) => db.transaction((tx) => call.run(tx, () => work(tx))));
 */
export function runTransaction<R>(source: TransactionSource, open: (call: TransactionCall) => R): R {
  return new TransactionCall(source).start(open);
}

/**
 * Tracks a manual transaction. Call it synchronously in the library's begin method, before any `await`, and `end` the
 * result. It covers the rest of the running async function, and of its callers that have not awaited anything yet.
 */
export function beginTransaction(source: TransactionSource): Transaction {
  const outer = copyOfContext();
  const joined = joinOpening(outer);
  if (joined) return enter(joined, outer);
  const transaction = new Transaction(source, true);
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
  enterStore(contextStorage, context);
  transaction.onOutcome(() => {
    // resumes the transactions that it suspended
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

/** Call at startup. Before Node.js 24, all promises that predate the first use of a storage share one context. */
export function enableManualTransactions(): void {
  startTrackingManualTransactions();
  contextStorage.run(copyOfContext(), () => undefined);
}

/**
 * The open transactions in which the caller's statements run, innermost first. One that a helper began counts once the
 * caller's request has run a statement in it.
 */
export function activeTransactions(): Transaction[] {
  return transactionsOfCaller(({ hasEscaped }) => hasEscaped);
}

/**
 * The innermost transaction that the caller's work may be part of, including one that a helper has only just begun. One
 * that an older copy of the package tracks ends as `unknown`.
 */
export function currentTransaction(): Pick<Transaction, 'onOutcome'> | undefined {
  const [transaction] = transactionsOfCaller((one) => one.hasEscaped || !one.hasDirectCaller);
  if (transaction && typeof transaction.onOutcome !== 'function')
    transaction.onOutcome = (listener) => transaction.onEnd(() => listener('unknown'));
  return transaction;
}

function transactionsOfCaller(accepts: (inferred: ManualTransaction) => boolean): Transaction[] {
  const context = callerContext();
  const { certain } = new InferredTransactions(enclosingRequestScopes(), context, false);
  return [
    ...(context?.transactions.filter(({ isActive }) => isActive) ?? []),
    ...certain.filter(accepts).map(({ transaction }) => transaction),
  ];
}

function joinOpening({ opening }: CallerContext): Transaction | undefined {
  if (!opening || opening.isJoined || !opening.transaction.isOpen) return undefined;
  opening.isJoined = true;
  return opening.transaction;
}

/** Like `try … finally` for a body that may be synchronous. Only a Promise waits for the Promise of `settled`. */
function whenSettled<T>(
  body: () => T,
  settled: (isOk: boolean) => Promise<unknown> | undefined,
  mayBeLazy: boolean,
): T {
  let result: T;
  try {
    result = body();
  } catch (error) {
    void settled(false);
    throw error;
  }
  if (isPromise(result))
    return result.then(
      async (value) => (await settled(true), value),
      async (error: unknown) => {
        await settled(false);
        throw error;
      },
    ) as T;
  if (!mayBeLazy || !isThenable(result)) void settled(true);
  return result;
}

function isThenable(value: unknown): boolean {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

function startThenable<T>(value: T): T {
  return isThenable(value) ? (Promise.resolve(value) as T) : value;
}
