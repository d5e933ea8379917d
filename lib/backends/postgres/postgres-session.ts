/** Executes lock requests on PostgreSQL and owns the connections. */
import { randomBytes } from 'node:crypto';
import type { Clock } from '../../common/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import { NotificationRouter } from '../shared/notification-router.js';
import type { BackendContext, NodeHealth } from '../../spi/lock-backend.js';
import type { SqlLink, SqlNotification, SqlStep } from '../../spi/server-link.js';
import {
  cannotStart,
  messageOf,
  NotSent,
  REFUSALS,
  retrying,
  type RetryingCall,
} from '../shared/sql/sql-error.js';
import { connectionLimitWarning } from '../shared/sql/connection-gate.js';
import { previousRoutinesWarning } from '../shared/sql/previous-routines.js';
import { FastPath } from '../shared/sql/fast-path.js';
import type { SqlSession } from '../shared/sql/sql-session.js';
import { settledWithin, within } from '../../common/timeouts.js';
import { unreadableUrl } from '../shared/connection/unreadable-url.js';
import { reportWarning } from '../shared/connection/connection-diagnostics.js';
import { createPrivately, exposureWarning } from './api-roles.js';
import { listenOptions, postgresConfig, type PostgresConfig } from './connection-config.js';
import { evict } from './eviction.js';
import { locateLocks, pinLocation, type LockLocation } from './lock-location.js';
import { RESPONSE_TIMEOUT_MS, PostgresConnections, type PoolSource } from './connections.js';
import { PostgresNotifier } from '../../sql/postgres/notifier.js';
import { STEADY_PLANS } from '../../sql/postgres/planner-settings.js';
import type { PostgresClient, PostgresConnection, PostgresPool } from './postgres-client.js';
import { handoffChannelOf, PostgresSubscription } from './postgres-subscription.js';
import { SET_LOCK_TIMEOUT } from '../../sql/postgres/lock-timeout.js';
import {
  type SqlValue,
  type SqlVerb,
  describeRequest,
  isLockRequest,
  parametersOf,
  type SqlRequest,
} from '../shared/sql/sql-request.js';
import { isConflict, isLostStatement, NotCommitted, refusalOf } from './postgres-error.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import type { ResolvedPostgresSettings } from './postgres-settings.js';
import { keepsSession } from './pooler.js';
import { SkippedChanges } from './skipped-changes.js';
import { checkDatabase, retryChanges, START_LIMIT_MS } from './start-check.js';
import { splitReply } from './reply-notifications.js';
import { RowVersionMonitor } from './row-version-monitor.js';
import {
  fastPathStatementsOf,
  isFunctionCall,
  rowStatementsOf,
  statementsOf,
  warmUp,
  type Statement,
} from './statements.js';
import { PreparedQuery, acceptsCustomQueries } from './driver-internals.js';
import { stallLimitMs } from '../shared/connection/stall-limit.js';

/** The normalized arguments of `postgres()`. */
export type PostgresTarget = { readonly pool: PostgresPool } | PostgresConfig;

/** The source of the connections, with the URL and the pin that belong to its options. */
type Source = PoolSource & Pick<LockLocation, 'pin' | 'fallbackPin'> & { readonly url?: string | undefined };

/** Feature DDL, to which the link adds the revocation of default grants. */
const DDL = /^\s*CREATE\s+(?:OR REPLACE\s+|UNLOGGED\s+)?(?:TABLE|SEQUENCE|FUNCTION|PROCEDURE)\b/;
/** A lock held for longer may have waiters, so its release goes straight to the function. */
const MAX_FAST_HOLD_MS = 1;
/**
 * Connections that are opened at startup and run every function once. Otherwise the first callers would pay for that
 * and be overtaken.
 */
const WARM_CONNECTIONS = 2;
const WARM_UP_LIMIT_MS = 2_000;
/** How long shutdown waits for the notifications of its last releases. */
const FLUSH_LIMIT_MS = 250;

/** The PostgreSQL implementation of {@link SqlSession}. Changes session settings only on its own direct connections. */
export class PostgresSession implements SqlSession {
  readonly hints: NotificationRouter;
  readonly address: string;
  database: string | undefined;
  readonly server: string;
  channel = '';
  private isClosed = false;
  private names: PostgresNames;
  /** Whether every connection has our planner settings. */
  private isSteady = false;
  /** Whether every connection has a row lock timeout. */
  private isLimited = false;
  private statements: Readonly<Record<SqlVerb, Statement>>;
  private prepares = true;
  private readonly withRetries: RetryingCall;
  private readonly rows: RowVersionMonitor;
  private readonly skippedChanges: SkippedChanges;
  /** Only if every connection has a row lock timeout. */
  fastPath: FastPath | undefined;
  private subscription: PostgresSubscription | undefined;
  private readonly notifier: PostgresNotifier;

  private constructor(
    private readonly connections: PostgresConnections,
    private readonly context: BackendContext,
    private readonly settings: ResolvedPostgresSettings,
  ) {
    this.address = connections.address;
    this.server = `PostgreSQL at ${this.address}`;
    connections.onLimited = () => reportWarning(context, connectionLimitWarning(this.server));
    const isRetryable = (error: unknown): boolean => {
      this.prepares &&= !isLostStatement(error);
      return isLostStatement(error) || isConflict(error);
    };
    this.withRetries = retrying(this.server, isRetryable, refusalOf);
    this.hints = new NotificationRouter(context);
    this.notifier = new PostgresNotifier(
      (step) => this.ask(step),
      (reason) => this.reportDropped(reason),
      context,
    );
    this.names = settings.names;
    this.statements = statementsOf(settings.names, false);
    const { page, anchor } = rowStatementsOf(settings.names);
    this.rows = new RowVersionMonitor({
      pageOf: async (key) => (await this.send(page, [key]))[0],
      anchor: (key) => this.send(anchor, [key]),
    });
    const retry = (): ReturnType<typeof retryChanges> =>
      connections.using((connection) =>
        within(context.clock, START_LIMIT_MS, retryChanges(connection, this.names)),
      );
    this.skippedChanges = new SkippedChanges(context, settings.create ? retry : undefined);
  }

  static async open(
    target: PostgresTarget,
    settings: ResolvedPostgresSettings,
    context: BackendContext,
  ): Promise<PostgresSession> {
    if ('pool' in target) return PostgresSession.start(target, settings, context);
    return target.diagnostics.connect(context, async () => {
      const { names, ...location } = await locateLocks(target, settings.names, (message) =>
        reportWarning(context, message),
      );
      return PostgresSession.start({ ...location, url: target.url }, { ...settings, names }, context);
    });
  }

  private static async start(
    source: Source,
    settings: ResolvedPostgresSettings,
    context: BackendContext,
  ): Promise<PostgresSession> {
    const connections = await PostgresConnections.to(source, context.clock, stallLimitMs(context));
    const session = new PostgresSession(connections, context, settings);
    try {
      // A server that responds is up, and gets more time for the rest.
      const naming = session.send({ name: '', text: 'SELECT current_database()' }, []);
      [session.database] = await within(context.clock, RESPONSE_TIMEOUT_MS, naming);
      await within(context.clock, START_LIMIT_MS, session.begin(source));
    } catch (error) {
      await session.close();
      if (error instanceof BackendError) throw error;
      const cause = error instanceof NotSent ? error.cause : error;
      throw (
        unreadableUrl('postgres', 'postgres://user:password@host:5432/database', cause) ??
        cannotStart(session.server, error, refusalOf(error), 'postgres', {
          permission: `It needs CONNECT on the database and ${settings.create ? 'USAGE, CREATE' : 'USAGE'} on the schema "${settings.names.schema}"; the schema option selects another one.`,
        })
      );
    }
    connections.isStarted = true;
    await session.warmUp();
    return session;
  }

  get handoffChannel(): string {
    return this.channel && handoffChannelOf(this.channel);
  }

  get clock(): Clock {
    return this.context.clock;
  }

  get link(): SqlLink<'postgres'> {
    const { names, create } = this.settings;
    return {
      kind: 'postgres',
      creates: create,
      listen: (mail) => this.hints.openSubscription(this.channel, mail),
      nameOf: (part) => namedIn(names, part),
      ask: (step) => this.ask(step),
      notify: this.notifier.notify,
    };
  }

  private ask({ what, text, values, name = '' }: SqlStep): Promise<readonly string[]> {
    const sql = DDL.test(text) ? createPrivately(this.settings.names, text) : text;
    const statement = { name, text: sql, isCall: isFunctionCall(text) };
    return this.withRetries(what, () => this.send(statement, values));
  }

  execute(request: SqlRequest): Promise<readonly string[]> {
    if (request.verb === 'batch') return this.batch(request);
    if (request.verb === 'evict') return this.evict(request);
    const call = (): Promise<readonly string[]> =>
      this.send(this.statements[request.verb], parametersOf(request)).then(this.dispatchNotifications);
    if (!isLockRequest(request)) return this.withRetries(describeRequest(request), call);
    const write = (): Promise<readonly string[]> => this.fastPath?.execute(request, call) ?? call();
    const sample = this.rows.beforeWrite(request.claim.key);
    return this.withRetries(describeRequest(request), sample ? () => sample.then(write) : write);
  }

  /** Sends the notifications at the end of a function's reply, and returns the rest. */
  private readonly dispatchNotifications = (
    rows: readonly string[],
  ): readonly string[] | Promise<string[]> => {
    const [first] = rows;
    // Listings are JSON, which escapes line breaks.
    if (!first?.includes('\n')) return rows;
    const { reply, notifications } = splitReply(first);
    const isLocal = ({ channel }: SqlNotification): boolean =>
      channel === this.channel || channel === this.handoffChannel;
    const sent = this.notifier.notify(notifications.filter((notification) => !isLocal(notification)));
    for (const { payload } of notifications.filter(isLocal)) this.hints.receive(payload);
    return sent.then(() => [reply]);
  };

  private async evict(request: Extract<SqlRequest, { verb: 'evict' }>): Promise<readonly string[]> {
    const send = (text: string, values: readonly string[]): Promise<readonly string[]> =>
      this.ask({ what: describeRequest(request), text, values }).then(this.dispatchNotifications);
    return [(await evict(send, this.names, request.key, request.only)) ? '1' : '0'];
  }

  private async batch(request: Extract<SqlRequest, { verb: 'batch' }>): Promise<readonly string[]> {
    const values = [...parametersOf(request), this.channel];
    await this.rows.beforeWrite(request.rows[Math.floor(Math.random() * request.rows.length)]?.key ?? '');
    return this.withRetries(describeRequest(request), () => this.send(this.statements.batch, values));
  }

  async health(limitMs: number): Promise<readonly NodeHealth[]> {
    const startedAtMs = this.clock.now();
    const node = this.address;
    try {
      const text = `SELECT (CASE WHEN pg_is_in_recovery() THEN 'replica ' ELSE 'primary ' END)
        || current_setting('transaction_read_only') || ' ' || current_setting('server_version')`;
      const [answer = ''] = await within(this.clock, limitMs, this.send({ name: '', text }, []));
      const [role = '', readOnly = '', version = ''] = answer.split(' ');
      if (readOnly === 'on') return [{ node, role, state: 'down', version, error: REFUSALS.readOnly }];
      return [{ node, role, state: 'up', latencyMs: this.clock.now() - startedAtMs, version }];
    } catch (error) {
      return [{ node, role: 'unknown', state: 'down', error: messageOf(error) }];
    }
  }

  async checkSchema(create: boolean): Promise<void> {
    const settings = { ...this.settings, create };
    const { names } = await this.connections.using((connection) =>
      within(this.clock, START_LIMIT_MS, checkDatabase(connection, this.server, settings)),
    );
    if (names.isPrevious !== this.names.isPrevious) this.useFunctions(names);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.hints.forgetAll();
    this.skippedChanges.close();
    await settledWithin(this.clock, FLUSH_LIMIT_MS, this.notifier.flush());
    this.subscription?.close();
    await this.connections.close();
  }

  private async begin(source: Source): Promise<void> {
    const { connections, settings } = this;
    const pooled = await connections.using(async (connection) => {
      const { relayed, names, skipped } = await checkDatabase(connection, this.server, settings);
      if (names.isPrevious) reportWarning(this.context, previousRoutinesWarning(this.server));
      this.skippedChanges.report(this.server, names, skipped);
      const exposure = await exposureWarning(connection, settings.names);
      if (exposure) reportWarning(this.context, exposure);
      if (source.fallbackPin) await pinLocation(connection, settings.names, source.fallbackPin);
      if (source.pin && !(await pinLocation(connection, settings.names, source.pin)))
        reportWarning(
          this.context,
          'The options of postgres() override the database in its URL only while that database has no lock tables. Name the intended database in the URL.',
        );
      const isPooled = relayed && !(await keepsSession(this.clock, connection, connections.createClient()));
      if (!isPooled) await this.setUp(connection);
      this.useFunctions(names);
      return isPooled;
    });
    this.prepares = !pooled;
    const listener = await this.directListener(source);
    const probe = listener?.make() ?? (pooled ? undefined : connections.createClient());
    // Startup has timed out, so a connection opened now would leak.
    if (this.isClosed) return;
    if (probe)
      await this.listen(
        listener?.make ?? (() => connections.createClient() ?? probe),
        listener?.withheldReason,
      );
    else this.reportPolling(pooled);
  }

  /** Prepares connections to the `listen` URL. Locks work without it, so a malformed one only causes a warning. */
  private async directListener(
    source: Source,
  ): Promise<{ make(): PostgresClient; withheldReason: string | undefined } | undefined> {
    if (this.settings.listen === undefined) return undefined;
    const { url = '', diagnostics } = postgresConfig(this.settings.listen);
    try {
      const options = await diagnostics.connect(this.context, () =>
        listenOptions(url, source.url, 'pool' in source ? {} : source.options),
      );
      return {
        make: await PostgresConnections.clientsTo(options),
        withheldReason: diagnostics.withheldReason,
      };
    } catch (error) {
      reportWarning(this.context, `\`listen\` is ignored. ${messageOf(error)}`);
      return undefined;
    }
  }

  private async listen(make: () => PostgresClient, withheldReason?: string): Promise<void> {
    this.channel = `interlock_${randomBytes(12).toString('hex')}`;
    this.subscription = new PostgresSubscription(
      make,
      this.channel,
      this.hints,
      this.context,
      this.server,
      withheldReason,
    );
    await this.subscription.open();
  }

  /** Configures each owned connection once. On other connections, the statements apply the settings themselves. */
  private async setUp(first: PostgresConnection): Promise<void> {
    const { own, options } = this.connections;
    if (!own) return;
    this.isLimited = options.lock_timeout === undefined;
    const settings = [STEADY_PLANS, ...(this.isLimited ? [SET_LOCK_TIMEOUT] : [])].join('; ');
    await first.query(settings);
    this.connections.runOnConnect(settings);
    this.isSteady = true;
  }

  private useFunctions(names: PostgresNames): void {
    this.names = names;
    this.statements = statementsOf(names, this.isLimited);
    if (this.isLimited) this.fastPath = this.createFastPath(names);
  }

  private createFastPath(names: PostgresNames): FastPath {
    const usual = fastPathStatementsOf(names, false);
    const moving = fastPathStatementsOf(names, true);
    return new FastPath(this.clock, {
      // The row of a held lock does not match, so the statement does not wait for it.
      allowsTry: true,
      maxHoldMs: MAX_FAST_HOLD_MS,
      send: async ({ verb }, values) => {
        const statements = this.rows.isMoving ? moving : usual;
        const given = verb === 'release' ? values : [...values, this.channel];
        const [fence] = await this.send(statements[verb], given);
        return fence;
      },
    });
  }

  /** Never rejects: the server may be busy or out of connections, and cold connections work too. */
  private async warmUp(): Promise<void> {
    const { own, options } = this.connections;
    const { max = WARM_CONNECTIONS } = options;
    const count = own ? Math.min(max, WARM_CONNECTIONS) : 0;
    const all = Promise.allSettled(Array.from({ length: count }, () => this.warmUpConnection()));
    await within(this.clock, WARM_UP_LIMIT_MS, all).catch(() => undefined);
  }

  /** Uses a unique key, so that processes that start together do not block each other. */
  private warmUpConnection(): Promise<void> {
    const text = warmUp(this.names, `~${randomBytes(12).toString('hex')}`);
    return this.connections.using(async (connection) => {
      try {
        await connection.query({ text, query_timeout: WARM_UP_LIMIT_MS });
      } catch {
        // The ROLLBACK was not reached, so the connection must be closed.
        throw new NotCommitted();
      }
    });
  }

  private reportPolling(pooled: boolean): void {
    const why = pooled
      ? 'the connection goes through a transaction pooler (set `listen` to a direct URL)'
      : 'the supplied pool does not expose its connection options (set `listen` to a direct URL)';
    const message = `Cannot LISTEN on ${this.server}, so waiting falls back to polling: ${why}.`;
    this.context.report(new BackendError(message, 'denied'));
  }

  private reportDropped(reason: unknown): void {
    if (this.isClosed) return;
    const message = `Wake-up notifications were not sent, so their receivers wait for their next poll: ${messageOf(reason)}`;
    this.context.report(new BackendError(message, 'unknown'));
  }

  private send(statement: Statement, given: readonly (SqlValue | null)[]): Promise<readonly string[]> {
    const { name, text, isCall = false } = statement;
    return this.connections.using(async (connection) => {
      // Without our planner settings, a plan cached while a table was small would keep scanning all of it.
      const isPrepared = this.prepares && name !== '' && (this.isSteady || isCall);
      if (isPrepared && acceptsCustomQueries(connection) && given.every(isScalar)) {
        const values = given.map(String);
        return new Promise((resolve, reject) => {
          const step = new PreparedQuery(name, text, values, RESPONSE_TIMEOUT_MS, (error, answers) =>
            error ? reject(error) : resolve(answers),
          );
          connection.query(step);
        });
      }
      const { rows } = await connection.query({
        text,
        values: [...given],
        rowMode: 'array',
        query_timeout: RESPONSE_TIMEOUT_MS,
        ...(isPrepared && { name }),
      });
      return (rows as [string][]).map(([first]) => first);
    });
  }
}

function isScalar(value: SqlValue | null): value is Exclude<SqlValue, readonly unknown[]> {
  return typeof value !== 'object';
}
