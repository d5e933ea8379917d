import type { Clock } from '../../../common/clock.js';
import type { Hints } from '../hints.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { Sleep } from './sleep.js';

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

/** What steps go through: the connections to one database. */
export interface SqlSession {
  /** Where the database is; never with credentials. */
  readonly address: string;
  readonly clock: Clock;
  readonly hints: Hints;
  /** Where this process is told of its turn; '' where nobody tells. */
  readonly channel: string;
  /** The same, for those who take a lock over that comes with the message. */
  readonly handOverChannel: string;
  /**
   * One step, and the first column of what it answers.
   *
   * @param what the key that it is about, or how many, for people
   * @throws BackendError
   */
  step(verb: SqlVerb, what: string, given: readonly SqlValue[]): Promise<readonly string[]>;
  /** Where nobody tells, and this process may be woken all the same. */
  readonly sleep?: Sleep | undefined;
  /** For features beside the locks. */
  readonly link: SqlLink<'postgres'> | SqlLink<'mysql'>;
  /** Repeats the startup check. Missing tables and routines are created, or else are `SQL_TABLES_MISSING`. */
  checkSchema(create: boolean): Promise<void>;
  /** Never rejects. */
  health(limitMs: number): Promise<readonly NodeHealth[]>;
  /** Closes what it opened. */
  close(): Promise<void>;
}

/** Connects, and checks the database. Leaves nothing open when it fails. */
export type OpenSqlSession = (context: BackendContext) => Promise<SqlSession>;
