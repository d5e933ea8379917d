/** Classifies PostgreSQL errors by cause, and by whether the statement may have taken effect. */
import { messageOf, NotSent, type Refusal } from '../shared/sql/sql-error.js';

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
  ['42883', 'routines'],
  ['42P01', 'tables'],
  ['42P05', 'pooler'],
  ['53300', 'connections'],
  ['53', 'full'],
  ['55P03', 'busyRow'],
  ['57014', 'cancelled'],
  ['57P01', 'starting'],
  ['57P02', 'starting'],
  ['57P03', 'starting'],
]);

/** States that close the connection, whatever the localized severity is. */
const ENDS = /^(08|40003|57P)/;
/** States that close it if their severity exceeds ERROR. */
const MAY_END = /^(25P03|25P04|53100|58|XX)/;

/** PgBouncer uses one state for all its own errors. */
const POOLER_WITHOUT_SERVER =
  /server login has been failing|cannot connect to server|client_login_timeout|pooler is shutting down/;
const POOLER_FULL = /no more connections allowed/;
/** Supabase's pooler uses XX000 for its own errors. */
const SUPAVISOR_FULL = /EMAXCONN|max client(?:s| connections) reached/i;

interface PostgresFailure {
  readonly code?: unknown;
  readonly severity?: unknown;
}

/** The statement ran inside a transaction left open by another user. Closing the connection rolls it back. */
export class NotCommitted extends Error {
  constructor() {
    super('it was not committed');
  }
}

/** The commit was cancelled while it waited for a synchronous standby, so a failover may undo it. */
export class NotReplicated extends Error {
  constructor() {
    super('its wait for the synchronous standby was cancelled');
  }
}

/** The server reports such a commit as successful, with a warning. Only the routine's name is not localized. */
export function isCancelledReplication(notice: { readonly routine?: string }): boolean {
  return notice.routine === 'SyncRepWaitForLSN';
}

/**
 * Returns the SQLSTATE of a server error. 08P01 indicates a lost prepared statement, but PgBouncer also uses it for all
 * its own errors, of which the FATAL ones close the connection.
 */
function stateOf(reason: unknown): string | undefined {
  const cause = reason instanceof NotSent ? reason.cause : reason;
  if (typeof cause !== 'object' || cause === null) return undefined;
  const { code, severity } = cause as PostgresFailure;
  if (typeof code !== 'string' || typeof severity !== 'string') return undefined;
  return code === '08P01' && severity === 'FATAL' ? '08000' : code;
}

/**
 * Returns why the server rejected a statement without effect. Undefined if the outcome is unknown: there was no
 * response, or the server was closing the connection, possibly just after the commit.
 */
export function refusalOf(reason: unknown): Refusal | 'other' | undefined {
  if (reason instanceof NotCommitted) return 'transaction';
  const state = stateOf(reason);
  if (state === undefined) return undefined;
  const sent = !(reason instanceof NotSent);
  if (sent && isEndOfConnection(reason, state)) return undefined;
  if (state.startsWith('08') && POOLER_WITHOUT_SERVER.test(messageOf(reason))) return 'starting';
  if (state.startsWith('08') && POOLER_FULL.test(messageOf(reason))) return 'connections';
  if (state === 'XX000' && SUPAVISOR_FULL.test(messageOf(reason))) return 'connections';
  return REASONS.get(state) ?? REASONS.get(state.slice(0, 2)) ?? 'other';
}

function isEndOfConnection(reason: unknown, state: string): boolean {
  if (state === '08P01') return false;
  const { severity } = reason as PostgresFailure;
  if (severity === 'FATAL' || severity === 'PANIC' || ENDS.test(state)) return true;
  // Severities are localized, ERROR included.
  return severity !== 'ERROR' && MAY_END.test(state);
}

/** Whether the statement had no effect and can be retried at once. */
export function isConflict(reason: unknown): boolean {
  const state = stateOf(reason);
  return state === '40001' || state === '40P01';
}

/** Whether a pooler routed a prepared statement to a connection that does not have it. */
export function isLostStatement(reason: unknown): boolean {
  const state = stateOf(reason);
  return state === '26000' || state === '42P05' || state === '08P01';
}

/** Whether `lock_timeout` expired. */
export function isBusy(reason: unknown): boolean {
  return stateOf(reason) === '55P03';
}
