/** Classifies MySQL errors by cause, and by whether the statement may have taken effect. */
import { messageOf, NotSent, type Refusal } from '../shared/sql/sql-error.js';

/** Keyed by server error number. */
const REASONS = new Map<number, Refusal>([
  // MariaDB: a row changed after the transaction's first read.
  [1020, 'conflict'],
  [1021, 'full'],
  [1040, 'connections'],
  [1044, 'permission'],
  [1045, 'password'],
  // Galera: the node has not joined its cluster yet.
  [1047, 'starting'],
  [1049, 'database'],
  [1053, 'starting'],
  [1114, 'full'],
  [1142, 'permission'],
  [1143, 'permission'],
  [1146, 'tables'],
  [1203, 'connections'],
  [1205, 'busyRow'],
  [1213, 'conflict'],
  [1226, 'connections'],
  [1227, 'permission'],
  [1290, 'readOnly'],
  [1305, 'routines'],
  [1370, 'permission'],
  [1698, 'password'],
  [1792, 'readOnly'],
  [1836, 'readOnly'],
  [3032, 'offline'],
  // MySQL 9: the same, with a reason or with the user who has set the mode.
  [6400, 'offline'],
  [6401, 'offline'],
]);

/** Killed statements, closed connections and failed commits, after which the outcome is unknown. */
const OUTCOME_UNKNOWN: ReadonlySet<number> = new Set([
  1053, 1077, 1079, 1080, 1152, 1180, 1317, 1927, 1969, 3169, 4031,
]);

/** A prepared statement is unknown, unsupported, over the limit, or must be prepared again. */
const CANNOT_PREPARE: ReadonlySet<number> = new Set([1243, 1295, 1461, 1615]);

/** The procedure does not exist, or the user may not execute it. */
const CANNOT_CALL: ReadonlySet<number> = new Set([1305, 1370]);
const TRANSACTION_OPEN = 1568;
const QUERY_INTERRUPTED = 1317;
const DUPLICATE_COLUMN = 1060;
const SYNTAX_ERROR = 1064;

interface MysqlFailure {
  readonly errno?: unknown;
  readonly sqlState?: unknown;
}

/** Returns the error number if the error came from the server. */
function numberOf(reason: unknown): number | undefined {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  if (typeof cause !== 'object' || cause === null) return undefined;
  const { errno, sqlState } = cause as MysqlFailure;
  return typeof errno === 'number' && typeof sqlState === 'string' ? errno : undefined;
}

/**
 * Returns why the server rejected a statement without effect. Undefined if the outcome is unknown: there was no
 * response, or the server was closing the connection.
 */
export function refusalOf(reason: unknown): Refusal | 'other' | undefined {
  const number = numberOf(reason);
  if (number === undefined) return undefined;
  if (OUTCOME_UNKNOWN.has(number) && !(reason instanceof NotSent)) return undefined;
  return REASONS.get(number) ?? 'other';
}

/**
 * Whether the statement had no effect and can be retried at once. This includes a transaction left open on the
 * connection, which the procedure has now rolled back.
 */
export function isConflict(reason: unknown): boolean {
  return refusalOf(reason) === 'conflict' || numberOf(reason) === TRANSACTION_OPEN;
}

/** Whether the server or a proxy rejected a prepared statement without running it. */
export function cannotPrepare(reason: unknown): boolean {
  return CANNOT_PREPARE.has(numberOf(reason) ?? 0);
}

export function cannotCall(reason: unknown): boolean {
  return CANNOT_CALL.has(numberOf(reason) ?? 0);
}

/** Whether the statement was interrupted by `KILL QUERY`. */
export function isInterrupted(reason: unknown): boolean {
  return numberOf(reason) === QUERY_INTERRUPTED;
}

export function isDuplicateColumn(reason: unknown): boolean {
  return numberOf(reason) === DUPLICATE_COLUMN;
}

/** Whether a `?` has reached the server. Its message quotes the statement from the first invalid token on. */
export function isUnfilledPlaceholder(reason: unknown): boolean {
  return numberOf(reason) === SYNTAX_ERROR && messageOf(reason).includes("'?");
}
