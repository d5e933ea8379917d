import type { Clock } from '../../../common/clock.js';
import type { Hints } from '../hints.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { WakeupSource } from './wakeup-source.js';

/** The steps that a database carries out; each is one statement. */
export type SqlVerb =
  | 'abandon'
  | 'claim'
  | 'evict'
  | 'keys'
  | 'list'
  | 'look'
  | 'pass'
  | 'release'
  | 'renew'
  | 'reserve'
  | 'stay'
  | 'sweep'
  | 'turn';

/** Describes each operation in error messages, before its key. */
export const VERB_LABELS: Readonly<Record<SqlVerb, string>> = {
  abandon: 'abandon',
  claim: 'acquire',
  evict: 'evict',
  keys: 'list',
  list: 'list',
  look: 'inspect',
  pass: 'hand off',
  release: 'release',
  renew: 'renew',
  reserve: 'reserve fencing tokens for',
  stay: 'refresh the wait queue entry for',
  sweep: 'sweep',
  turn: 'poll',
};

/** Those that are routines of the database. */
export type SqlRoutine = Exclude<SqlVerb, 'keys' | 'list' | 'look' | 'reserve'>;

export type SqlValue = string | number | boolean | readonly (string | number)[];

/** The database-specific half of an SQL backend: it owns the connections and executes requests. */
export interface SqlSession {
  /** The server's address, without credentials. */
  readonly address: string;
  readonly clock: Clock;
  readonly hints: Hints;
  /** This process's notification channel; '' if it has none. */
  readonly channel: string;
  /** The channel for waiters that accept a direct handoff. */
  readonly handoffChannel: string;
  /**
   * Executes a request atomically and returns the first column of its result.
   *
   * @throws BackendError
   */
  execute(verb: SqlVerb, what: string, given: readonly SqlValue[]): Promise<readonly string[]>;
  /** A substitute for notifications on databases that have none. */
  readonly wakeups?: WakeupSource | undefined;
  /** The connection that other features use. */
  readonly link: SqlLink<'postgres'> | SqlLink<'mysql'>;
  /** Repeats the startup check. Missing tables and routines are created, or else are `SQL_TABLES_MISSING`. */
  checkSchema(create: boolean): Promise<void>;
  /** Never rejects. */
  health(limitMs: number): Promise<readonly NodeHealth[]>;
  /** Leaves a user-supplied pool open. */
  close(): Promise<void>;
}

/** Connects, and checks the database. Leaves nothing open when it fails. */
export type OpenSqlSession = (context: BackendContext) => Promise<SqlSession>;
