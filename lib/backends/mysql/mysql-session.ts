import type { Clock } from '../../common/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import { Hints } from '../shared/hints.js';
import type { BackendContext, NodeHealth } from '../../spi/lock-backend.js';
import { poolEnd } from '../shared/sql/pool-end.js';
import type { SqlLink } from '../../spi/server-link.js';
import { cannotStart, messageOf, REFUSALS, sqlError } from '../shared/sql/sql-error.js';
import { QuickSteps, type QuickStep } from '../shared/sql/quick-steps.js';
import {
  VERB_LABELS,
  type SqlRoutine,
  type SqlSession,
  type SqlValue,
  type SqlVerb,
} from '../shared/sql/sql-session.js';
import { within } from '../shared/time-limit.js';
import { reportWarning } from '../shared/connection/connection-diagnostics.js';
import type { ConnectionConfig } from '../shared/connection/connection-options.js';
import { untestedDriver } from '../shared/connection/driver-version.js';
import { createOwnPool } from './connection-config.js';
import { keysStatement, listOf, listStatement, type Row } from './listing.js';
import {
  coreOf,
  hangUp,
  isReadOnly,
  isOldDriver,
  optionsOf,
  readingOf,
  replyIn,
  streamsOf,
  type CorePool,
  type MysqlConnection,
  type MysqlPool,
} from './mysql-client.js';
import { cannotPrepare, isConflict, refusalOf } from './mysql-error.js';
import { namedIn, namesIn, type MysqlNames } from './mysql-names.js';
import { MysqlRequest, type MysqlAsk, type MysqlDesk } from './mysql-request.js';
import type { ResolvedMysqlSettings } from './mysql-settings.js';
import { MysqlSleep } from './mysql-sleep.js';
import { cachedLoginWarning } from './public-key.js';
import { quickTexts, reserveText } from './quick-texts.js';
import { NAMED, wakeText } from './sleep-texts.js';
import { checkDatabase } from './start-check.js';

/** What `mysql()` was given. */
export type MysqlTarget = { readonly pool: MysqlPool } | ConnectionConfig;

/** What is known of a statement that changed rows. */
interface Change {
  /** Rows that matched, whether they were changed or not. */
  readonly affectedRows: number;
  /** What the statement made of `LAST_INSERT_ID(…)`: the fence. */
  readonly insertId: number | string;
}

type Routine = SqlRoutine | 'enter' | 'leave' | 'rejoin';

/** For one step; whoever runs into another transaction has done nothing. */
const TRIES = 4;
const START_LIMIT_MS = 15_000;
const CLOSE_LIMIT_MS = 1_000;
/** Once for each connection of ours; the procedures do it for themselves. */
const SET_UP =
  'SET SESSION autocommit = 1, innodb_lock_wait_timeout = CAST(LEAST(@@SESSION.innodb_lock_wait_timeout, 1) AS SIGNED)';

/** The connections to one database. */
export class MysqlSession implements SqlSession {
  readonly channel = '';
  /** Any name: it only tells the procedures that a key may be handed to that claim. */
  readonly handOverChannel = 'heir';
  readonly hints: Hints;
  private readonly server: string;
  readonly address: string;
  /** Only where connections are ours: others may have to wait for a row for longer than a step may take. */
  private readonly quick: QuickSteps | undefined;
  /** Only there as well. */
  readonly sleep: MysqlSleep | undefined;
  private readonly core: CorePool;
  private readonly desk: MysqlDesk;
  private names: MysqlNames;
  private readonly calls: Partial<Record<Routine, string>> = {};
  private prepares = true;
  /** Somebody waited for the key that was given back last, and so somebody probably does for the next one. */
  private expectsWaiters = false;

  private constructor(
    private readonly pool: MysqlPool,
    /** Undefined for a pool of somebody else's. */
    private readonly connect: ((connectionLimit?: number) => Promise<MysqlPool>) | undefined,
    private readonly context: BackendContext,
    private readonly settings: ResolvedMysqlSettings,
  ) {
    this.core = coreOf(pool);
    this.names = settings.names;
    const options = optionsOf(this.core);
    const { host = 'localhost', port = 3306, socketPath, resetOnRelease = false } = options;
    const reading = readingOf(options);
    const isLasting = connect !== undefined && !resetOnRelease;
    if (isLasting) {
      this.quick = this.quickSteps();
      this.sleep = new MysqlSleep(
        context.clock,
        `CALL ${settings.names.sleep}(?, ?)`,
        reading,
        () => connect(1),
        (name) => this.ask({ sql: NAMED, values: [name] }),
      );
    }
    const setUp = isLasting ? { sql: SET_UP, done: new WeakSet() } : undefined;
    this.desk = { pool: this.core, clock: context.clock, reading, setUp };
    this.address = socketPath || `${host}:${port}`;
    this.server = `MySQL at ${this.address}`;
    this.hints = new Hints(context);
  }

  static async open(
    target: MysqlTarget,
    settings: ResolvedMysqlSettings,
    context: BackendContext,
  ): Promise<MysqlSession> {
    if ('pool' in target) return new MysqlSession(target.pool, undefined, context, settings).start();
    const connect = (connectionLimit?: number): Promise<MysqlPool> => createOwnPool(target, connectionLimit);
    return target.diagnostics.connect(context, async () =>
      new MysqlSession(await connect(), connect, context, settings).start(),
    );
  }

  private async start(): Promise<this> {
    if (isOldDriver(this.core)) reportWarning(this.context, untestedDriver('mysql2', '3.9'));
    try {
      await this.checkSchema(this.settings.create);
    } catch (error) {
      await this.close();
      if (error instanceof BackendError) throw error;
      throw cannotStart(this.server, error, refusalOf(error), 'mysql', {
        ...(!optionsOf(this.core).ssl && {
          password: 'An account with REQUIRE SSL gets the same response without TLS.',
        }),
        permission: `Grant it SELECT, INSERT, UPDATE, DELETE, EXECUTE${this.settings.create ? ', CREATE, CREATE ROUTINE, REFERENCES' : ''} on the database.`,
      });
    }
    return this;
  }

  get clock(): Clock {
    return this.context.clock;
  }

  get link(): SqlLink<'mysql'> {
    const { create } = this.settings;
    return {
      kind: 'mysql',
      creates: create,
      listen: (mail) => this.hints.openMail('', mail),
      nameOf: (part) => namedIn(this.names, part),
      ask: ({ what, text, values }) =>
        this.persist(what, async () => {
          const fresh = this.desk.setUp === undefined;
          const answer = await this.ask({ sql: text, values: [...values], rowsAsArray: true, fresh });
          return firstColumn(answer, text.startsWith('CALL '));
        }),
    };
  }

  step(verb: SqlVerb, what: string, given: readonly SqlValue[]): Promise<readonly string[]> {
    const values = inOneDocument(given);
    return this.persist(`${VERB_LABELS[verb]} ${what}`, () => {
      if (verb === 'list' || verb === 'look') return this.list(verb, given);
      if (verb === 'keys') return this.keys(given);
      if (verb === 'reserve') return this.reserve(given as readonly (string | number)[]);
      const call = (): Promise<readonly string[]> => {
        if (verb === 'pass') this.sleep?.expect(String(given[1]));
        return this.call(this.routineOf(verb, given), values);
      };
      return this.quick?.take(verb, given, call) ?? call();
    });
  }

  /** Whoever ran into another transaction has done nothing, and tries again. */
  private async persist(what: string, call: () => Promise<readonly string[]>): Promise<readonly string[]> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call();
      } catch (error) {
        if (attempt < TRIES && isConflict(error)) continue;
        throw sqlError(this.server, what, error, refusalOf(error));
      }
    }
  }

  async health(limitMs: number): Promise<readonly NodeHealth[]> {
    const node = this.address;
    const startedAtMs = this.clock.now();
    try {
      const asked = this.ask({ sql: 'SELECT VERSION(), @@read_only', rowsAsArray: true });
      const rows = await within(this.clock, limitMs, asked);
      const [version = '', readOnly] = (rows as [string, unknown][])[0] ?? [];
      if (isReadOnly(readOnly))
        return [{ node, role: 'replica', state: 'down', version, error: REFUSALS.readOnly }];
      const latencyMs = this.clock.now() - startedAtMs;
      return [{ node, role: 'primary', state: 'up', latencyMs, version }];
    } catch (error) {
      return [{ node, role: 'unknown', state: 'down', error: messageOf(error) }];
    }
  }

  async close(): Promise<void> {
    this.hints.forgetAll();
    if (!this.connect) return;
    await this.sleep?.close(CLOSE_LIMIT_MS / 2, (name) => this.ask({ sql: wakeText('?'), values: [name] }));
    const streams = streamsOf(this.core);
    await poolEnd(this.clock, CLOSE_LIMIT_MS / 2, this.pool.end(), streams);
  }

  /** Never prepared: ProxySQL does not pass on what a prepared call answers. */
  private async call(verb: Routine, values: unknown[]): Promise<readonly string[]> {
    const sql = (this.calls[verb] ??= `CALL ${this.names[verb]}(${values.map(placeOf).join(', ')})`);
    return [replyIn(await this.ask({ sql, values })) ?? ''];
  }

  /** The procedure that is probably the quickest for that step. */
  private routineOf(verb: SqlRoutine, given: readonly SqlValue[]): Routine {
    if (verb === 'pass' && this.quick) return 'rejoin';
    return verb === 'claim' && this.quick?.isInLine(given) ? 'enter' : verb;
  }

  /** And wakes whoever is the first to wait for it; should that fail, he asks. */
  private async giveBack(sql: string, { key, values }: QuickStep): Promise<string | undefined> {
    const inOneCall = this.expectsWaiters;
    const crowded = inOneCall ? (await this.call('leave', [...values]))[0] : await this.tryQuick(sql, values);
    this.expectsWaiters = crowded === '1';
    if (crowded !== '1') return crowded || undefined;
    this.quick?.sawOthers(key);
    if (!inOneCall) this.ask({ sql: `CALL ${this.names.wake}(?)`, values: [key] }).catch(() => undefined);
    return crowded;
  }

  private quickSteps(): QuickSteps {
    const texts = quickTexts(this.settings.names);
    return new QuickSteps(this.clock, {
      // who would not wait has to look first, as the procedure does: an UPDATE locks the row before it looks
      tries: false,
      longestHoldMs: Infinity,
      freesCrowded: true,
      send: (step) =>
        step.verb === 'release'
          ? this.giveBack(texts.release, step)
          : this.tryQuick(texts[step.verb], step.values),
    });
  }

  private async tryQuick(sql: string, values: QuickStep['values']): Promise<string | undefined> {
    try {
      const ask = { sql, values: [...values], prepared: this.prepares };
      const { affectedRows, insertId } = (await this.ask(ask)) as Change;
      if (affectedRows === 1) return String(insertId);
    } catch (error) {
      if (!this.prepares || !cannotPrepare(error)) throw error;
      this.prepares = false;
    }
    return undefined;
  }

  private async reserve([key = '', owner = '', count = 0]: readonly (string | number)[]): Promise<
    readonly string[]
  > {
    const first = await this.tryQuick(reserveText(this.names), [count, key, owner]);
    return first === undefined ? [] : [first];
  }

  private async list(verb: 'list' | 'look', page: readonly SqlValue[]): Promise<readonly string[]> {
    return listOf((await this.read(listStatement(this.names, verb), [...page, ...page, ...page])) as Row[]);
  }

  private async keys(page: readonly SqlValue[]): Promise<readonly string[]> {
    return firstColumn(await this.read(keysStatement(this.names), page), false);
  }

  private read(sql: string, values: readonly SqlValue[]): Promise<unknown> {
    const fresh = this.desk.setUp === undefined;
    return this.ask({ sql, values: [...values], rowsAsArray: true, fresh });
  }

  private ask(ask: MysqlAsk): Promise<unknown> {
    return new MysqlRequest(this.desk, ask).answer;
  }

  /** All of it over one connection. */
  async checkSchema(create: boolean): Promise<void> {
    const coming = this.pool.getConnection();
    const connection = await within(this.clock, START_LIMIT_MS, coming).catch((error: unknown) => {
      // it may come after all, when it is of no use to anybody here
      coming.then(
        (late) => late.release(),
        () => undefined,
      );
      throw error;
    });
    try {
      const query: MysqlConnection['query'] = (given) => connection.query({ ...given, ...this.desk.reading });
      const check = checkDatabase({ query }, this.server, { ...this.settings, names: this.names, create });
      const database = await within(this.clock, START_LIMIT_MS, check);
      // others who have such a connection on loan may leave it in another database
      if (!this.connect) this.names = namesIn(database, this.settings.names.name);
      const warning = await within(this.clock, START_LIMIT_MS, cachedLoginWarning(this.core, query));
      if (warning) reportWarning(this.context, warning);
      connection.release();
    } catch (error) {
      if (refusalOf(error) === undefined && !(error instanceof BackendError)) hangUp(connection);
      else connection.release();
      throw error;
    }
  }
}

/** What was selected, or how many rows were changed; a call has behind its answer what there is to say of the call itself. */
function firstColumn(answer: unknown, isCall: boolean): readonly string[] {
  const rows: unknown = isCall ? (answer as unknown[])[0] : answer;
  return Array.isArray(rows)
    ? (rows as [string][]).map(([first]) => first)
    : [String((rows as Change).affectedRows)];
}

/** A document goes as digits, because mysql2 would write `\"`, which means another thing under NO_BACKSLASH_ESCAPES. */
function placeOf(value: unknown): string {
  return value instanceof Buffer ? 'CONVERT(? USING utf8mb4)' : '?';
}

/** Lists side by side, which come first, become one document of rows; anything else stays as it is. */
function inOneDocument(given: readonly SqlValue[]): unknown[] {
  const lists = given.filter((value) => typeof value === 'object');
  const [first] = lists;
  if (!first) return [...given];
  const rows = first.map((_, nth) => lists.map((list) => list[nth]));
  return [Buffer.from(JSON.stringify(rows)), ...given.slice(lists.length)];
}
