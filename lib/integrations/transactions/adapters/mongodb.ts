/** Tracks the MongoDB driver. Every transaction belongs to a session, and `withTransaction` uses the manual methods. */
import { beginTransaction, runTransaction } from '../../../core/boundaries/transaction-tracking.js';
import type { Transaction, TransactionOutcome } from '../../../core/boundaries/transaction.js';
import { patchMethod } from '../../patch-method.js';
import { onSettled, type Failure } from '../on-settled.js';
import { classOf } from '../../../common/reflection.js';
import {
  hasRealMethods,
  trackingOf,
  type Method,
  type TransactionLibrary,
  type Work,
} from '../transaction-library.js';
import { watchExpiry } from './mongodb-expiry.js';
import { hasBegunOnServer, type Session } from './mongodb-session.js';

type Transact = (this: Session, work: Work<Session>, ...rest: unknown[]) => unknown;

interface Attempt {
  readonly transaction: Transaction;
  /** A commit has been sent, and may have taken effect. */
  isInDoubt: boolean;
}

const attempts = new WeakMap<Session, Attempt>();
const sessionClasses = new WeakSet<object>();

export const mongodb: TransactionLibrary = {
  name: 'MongoDB',
  hasManualForm: true,
  track({ prototype }) {
    if (!hasRealMethods(prototype, 'startSession', 'withSession', 'db', 'watch')) return undefined;
    return trackingOf(patchMethod(prototype, 'startSession', trackSessions));
  },
};

function trackSessions(original: Method): Method {
  return function (...args) {
    const session = original.apply(this, args);
    const prototype = classOf(session);
    if (!prototype || sessionClasses.has(prototype)) return session;
    sessionClasses.add(prototype);
    patchMethod(prototype, 'withTransaction', trackCallback);
    patchMethod(prototype, 'startTransaction', trackBegin);
    patchMethod(prototype, 'inTransaction', trackOperation);
    patchMethod(prototype, 'commitTransaction', trackCommit);
    for (const name of ['abortTransaction', 'endSession']) patchMethod(prototype, name, trackAbort);
    return session;
  };
}

/** After a transient error, the driver runs the callback again in a new transaction. */
function trackCallback(original: Transact): Transact {
  return function (work, ...rest) {
    if (typeof work !== 'function' || this.inTransaction()) return original.call(this, work, ...rest);
    return runTransaction({ connection: this.client }, (call) => {
      // No client, because a push cannot join this transaction.
      const callback: Work<Session> = (...args) =>
        call.run(undefined, () => {
          bind(this, call.transaction);
          return work(...args);
        });
      return original.call(this, callback, ...rest);
    });
  };
}

function trackBegin(original: Method<Session>): Method<Session> {
  return function (...args) {
    const result = original.apply(this, args);
    void abandon(this);
    const transaction = beginTransaction({ connection: this.client });
    bind(this, transaction);
    if (transaction.isManual) watchExpiry(this, transaction, () => void abandon(this));
    return result;
  };
}

function bind(session: Session, transaction: Transaction): void {
  if (attempts.get(session)?.transaction === transaction) return;
  void abandon(session);
  attempts.set(session, { transaction, isInDoubt: false });
  transaction.mayHaveStaleSnapshot = () => hasBegunOnServer(session);
}

/** The driver asks this before each operation, in the caller's async context. */
function trackOperation(original: Method<Session>): Method<Session> {
  return function (...args) {
    attempts.get(this)?.transaction.noteStatement();
    return original.apply(this, args);
  };
}

function trackCommit(original: Method<Session>): Method<Session> {
  return function (...args) {
    const attempt = attempts.get(this);
    if (!attempt) return original.apply(this, args);
    attempt.isInDoubt = true;
    return onSettled(
      () => original.apply(this, args),
      (failure) => {
        // The driver and applications repeat such a commit, so the locks must stay.
        if (hasLabel(failure, 'UnknownTransactionCommitResult')) return undefined;
        return attempt.transaction.end(outcomeOfCommit(failure));
      },
    );
  };
}

function outcomeOfCommit(failure: Failure | undefined): TransactionOutcome {
  if (!failure) return 'committed';
  return hasLabel(failure, 'TransientTransactionError') ? 'rolled-back' : 'unknown';
}

function hasLabel(failure: Failure | undefined, label: string): boolean {
  const error = failure?.error as { hasErrorLabel?(name: string): boolean } | undefined;
  return error?.hasErrorLabel?.(label) === true;
}

function trackAbort(original: Method<Session>): Method<Session> {
  return function (...args) {
    const attempt = attempts.get(this);
    if (!attempt) return original.apply(this, args);
    return onSettled(
      () => original.apply(this, args),
      () => endWithoutCommit(attempt),
    );
  };
}

function abandon(session: Session): Promise<unknown> | undefined {
  const attempt = attempts.get(session);
  return attempt && endWithoutCommit(attempt);
}

function endWithoutCommit({ transaction, isInDoubt }: Attempt): Promise<unknown> | undefined {
  return transaction.end(isInDoubt ? 'unknown' : 'rolled-back');
}
