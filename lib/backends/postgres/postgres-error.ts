import { NotSent, type Refusal } from '../shared/sql/sql-error.js';

/** By SQLSTATE, or its class. */
const REASONS = new Map<string, Refusal>([
  ['08P01', 'pooler'],
  ['25006', 'readOnly'],
  ['25P02', 'transaction'],
  ['26000', 'pooler'],
  ['28000', 'password'],
  ['28P01', 'password'],
  ['3D000', 'database'],
  ['3F000', 'schema'],
  ['40001', 'conflict'],
  ['40P01', 'conflict'],
  ['42501', 'permission'],
  ['42883', 'tables'],
  ['42P01', 'tables'],
  ['42P05', 'pooler'],
  ['53300', 'connections'],
  ['53', 'full'],
  ['55P03', 'busyRow'],
  ['57014', 'cancelled'],
  ['57P03', 'starting'],
]);

/** By which the server ends a connection, whatever it calls an error in its language. */
const ENDS = /^(08|40003|57P)/;
/** Errors that end it when they are worse than that. */
const MAY_END = /^(25P03|25P04|53100|58|XX)/;

interface PostgresFailure {
  readonly code?: unknown;
  readonly severity?: unknown;
}

/** It was done in a transaction of somebody else, who does not know of it; with the connection it is undone. */
export class NotCommitted extends Error {
  constructor() {
    super('it was not committed');
  }
}

/**
 * The SQLSTATE, when it was the server that spoke. 08P01 is that of a lost statement, and PgBouncer has it for all errors
 * of its own as well: those that are FATAL end the connection.
 */
function stateOf(reason: unknown): string | undefined {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  if (typeof cause !== 'object' || cause === null) return undefined;
  const { code, severity } = cause as PostgresFailure;
  if (typeof code !== 'string' || typeof severity !== 'string') return undefined;
  return code === '08P01' && severity === 'FATAL' ? '08000' : code;
}

/**
 * What the server said: nothing was done, and why. Undefined when it may have been done: there was no answer, or the
 * server was about to end the connection, which it may do right behind the commit.
 */
export function refusalOf(reason: unknown): Refusal | 'other' | undefined {
  if (reason instanceof NotCommitted) return 'transaction';
  const state = stateOf(reason);
  if (state === undefined) return undefined;
  const sent = !(reason instanceof NotSent);
  if (sent && isEndOfConnection(reason, state)) return undefined;
  return REASONS.get(state) ?? REASONS.get(state.slice(0, 2)) ?? 'other';
}

function isEndOfConnection(reason: unknown, state: string): boolean {
  if (state === '08P01') return false;
  const { severity } = reason as PostgresFailure;
  if (severity === 'FATAL' || severity === 'PANIC' || ENDS.test(state)) return true;
  // in another language it is another word, for errors as well
  return severity !== 'ERROR' && MAY_END.test(state);
}

/** It may be sent again at once: nothing was done. */
export function isConflict(reason: unknown): boolean {
  const state = stateOf(reason);
  return state === '40001' || state === '40P01';
}

/** A pooler hands our statements to connections that do not know what was prepared on another one. */
export function isLostStatement(reason: unknown): boolean {
  const state = stateOf(reason);
  return state === '26000' || state === '42P05' || state === '08P01';
}

/** Somebody had locked what it needs for longer than it was to wait. */
export function isBusy(reason: unknown): boolean {
  return stateOf(reason) === '55P03';
}
