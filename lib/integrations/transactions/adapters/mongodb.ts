/** Tracks the MongoDB driver. Every transaction belongs to a session, and `withTransaction` uses the manual methods. */
import { onSettled, type Failure } from '../../../common/async/on-settled.js';
import { callerContext, type Opening } from '../../../core/boundaries/caller-context.js';
import { commitUnlessLost, rollBackOnce } from '../../../core/boundaries/commit-guard.js';
import { runCommit } from '../../../core/boundaries/pending-commit.js';
import { beginTransaction, runTransaction } from '../../../core/boundaries/transaction-tracking.js';
import type { Transaction, TransactionOutcome } from '../../../core/boundaries/transaction.js';
import { registerTransactionObject } from '../../../runtime/transaction-option.js';
import { PATCHES } from '../../../nest/patching/patches.js';
import { exportedClass } from '../loaded-modules.js';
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

interface SessionState {
  readonly transaction: Transaction;
  /** A commit has been sent, and may have taken effect. */
  isInDoubt: boolean;
}

const states = new WeakMap<Session, SessionState>();
/** Marks the async context of the driver's own code in the session's last `withTransaction`. */
const openings = new WeakMap<Session, Opening | undefined>();
const sessionClasses = new WeakSet<object>();

export const mongodb: TransactionLibrary = {
  name: 'MongoDB',
  signature: { method: 'withSession' },
  hasManualForm: true,
  track({ prototype }) {
    if (!hasRealMethods(prototype, 'startSession', 'withSession', 'db', 'watch')) return undefined;
    return trackingOf(PATCHES.mongodb.wrap(prototype, 'startSession', trackSessions));
  },
  files: /\/lib\/mongo_client\.js$/,
  trackExports: (exports) =>
    mongodb.track({ prototype: exportedClass(exports, 'MongoClient'), instance: undefined }),
};

function trackSessions(original: Method): Method {
  return function (...args) {
    const session = original.apply(this, args);
    const prototype = classOf(session);
    if (!prototype || sessionClasses.has(prototype)) return session;
    sessionClasses.add(prototype);
    PATCHES.mongodb.wrap(prototype, 'withTransaction', trackCallback);
    PATCHES.mongodb.wrap(prototype, 'startTransaction', trackBegin);
    PATCHES.mongodb.wrap(prototype, 'inTransaction', trackOperation);
    PATCHES.mongodb.wrap(prototype, 'commitTransaction', trackCommit);
    PATCHES.mongodb.wrap(prototype, 'abortTransaction', trackAbort);
    PATCHES.mongodb.wrap(prototype, 'endSession', trackEnd);
    return session;
  };
}

/** After a transient error, the driver runs the callback again in a new transaction. */
function trackCallback(original: Transact): Transact {
  return function (work, ...rest) {
    if (typeof work !== 'function' || this.inTransaction()) return original.call(this, work, ...rest);
    return runTransaction({ connection: this.client }, (call) => {
      openings.set(this, callerContext()?.opening);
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
    // `withTransaction` calls its callback next, which tracks this transaction, also in a retry.
    const opening = openings.get(this);
    if (opening && opening === callerContext()?.opening) return result;
    const transaction = beginTransaction({ connection: this.client });
    bind(this, transaction);
    if (transaction.isManual) watchExpiry(this, transaction, () => void abandon(this));
    return result;
  };
}

function bind(session: Session, transaction: Transaction): void {
  if (states.get(session)?.transaction === transaction) return;
  void abandon(session);
  states.set(session, { transaction, isInDoubt: false });
  registerTransactionObject(session, transaction);
  transaction.mayHaveStaleSnapshot = () => hasBegunOnServer(session);
}

/** The driver asks this before each operation, in the caller's async context. */
function trackOperation(original: Method<Session>): Method<Session> {
  return function (...args) {
    states.get(this)?.transaction.noteStatement();
    return original.apply(this, args);
  };
}

function trackCommit(original: Method<Session>): Method<Session> {
  return function (...args) {
    const state = states.get(this);
    if (!state) return original.apply(this, args);
    const commit = (): unknown => sendCommit(state, () => original.apply(this, args));
    // A commit that is repeated may have taken effect already, so it cannot be rolled back.
    if (state.isInDoubt) return commit();
    return commitUnlessLost(state.transaction, commit, () => this.abortTransaction());
  };
}

function sendCommit(state: SessionState, send: () => unknown): unknown {
  state.isInDoubt = true;
  return onSettled(
    () => runCommit(state.transaction, send),
    (failure) => {
      // The driver and applications repeat such a commit, so the locks must stay.
      if (hasLabel(failure, 'UnknownTransactionCommitResult')) return undefined;
      return state.transaction.end(outcomeOfCommit(failure));
    },
  );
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
  const abort = trackEnd(original);
  return function (...args) {
    return rollBackOnce(states.get(this)?.transaction, () => abort.apply(this, args));
  };
}

function trackEnd(original: Method<Session>): Method<Session> {
  return function (...args) {
    const state = states.get(this);
    if (!state) return original.apply(this, args);
    return onSettled(
      () => original.apply(this, args),
      () => endWithoutCommit(state),
    );
  };
}

function abandon(session: Session): Promise<unknown> | undefined {
  const state = states.get(session);
  return state && endWithoutCommit(state);
}

function endWithoutCommit({ transaction, isInDoubt }: SessionState): Promise<unknown> | undefined {
  return transaction.end(isInDoubt ? 'unknown' : 'rolled-back');
}
