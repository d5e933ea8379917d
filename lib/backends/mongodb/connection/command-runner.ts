import type { Clock } from '../../../common/time/clock.js';
import { settledWithin, within } from '../../../common/time/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import { closedClient } from '../../shared/connection/closed-client.js';
import type { MongodbSettings } from '../mongodb-settings.js';
import { closeIdleConnections, isClosed, lacksPrimary, serversOf } from './driver-internals.js';
import type { ClientHandle, ChangeStream, Database, DriverClient, Session } from './driver.js';
import { failureOf, isUnsent, requestError, textOf, type Effect, type WriteReply } from './mongodb-error.js';
import { PoolQueue } from './pool-queue.js';
import { repeatAfterStall } from './repeat-after-stall.js';
import type { RestoreDetector } from './restore-detector.js';
import { SUSPECT_AFTER_MS } from '../../shared/connection/stall-limit.js';

export type ReadConcern = 'local' | 'majority' | 'linearizable';

/** Overrides the client defaults that change where a request goes or how it is encoded. */
const FIXED_OPTIONS = {
  readPreference: 'primary',
  raw: false,
  fieldsAsRaw: {},
  useBigInt64: false,
  promoteLongs: true,
  promoteValues: true,
  promoteBuffers: false,
  ignoreUndefined: false,
  checkKeys: false,
};
/** Below the default `callTimeout`, so that the caller learns that nothing was sent. */
const PRIMARY_WAIT_MS = 750;

/** Sends requests to the primary with a time limit. Rejects only with a `BackendError`. */
export class CommandRunner {
  readonly collection: string;
  /** `database.collection` */
  readonly namespace: string;
  readonly requestTimeoutMs: number;
  private readonly options: object;
  private readonly databases = new WeakMap<DriverClient, Database>();
  /** Oldest first. */
  private readonly inFlight = new Set<{ readonly sentAtMs: number }>();
  private discovery: Promise<unknown> | undefined;
  /** Not reactions of `discovery`, which would keep every caller that has given up. */
  private readonly discoveryWaiters = new Set<() => void>();

  constructor(
    private readonly settings: MongodbSettings,
    private readonly clock: Clock,
    readonly client: ClientHandle['current'],
    readonly database: string,
    private readonly restores: RestoreDetector,
  ) {
    this.collection = settings.collection;
    this.namespace = `${database}.${this.collection}`;
    const limitMs = (this.requestTimeoutMs = settings.requestTimeoutMs);
    // Our own client has its limits already. Driver releases differ in whether `socketTimeoutMS` or `signal` frees the
    // connection. A client's `timeoutMS` is turned off, because it would count a stall of this process.
    this.options = {
      ...FIXED_OPTIONS,
      ...(settings.source.isSupplied && { timeoutMS: 0, socketTimeoutMS: limitMs }),
    };
  }

  /** Returns a runner for another collection of the same database. */
  withCollection(collection: string): CommandRunner {
    const { settings, clock, client, database, restores } = this;
    return new CommandRunner({ ...settings, collection }, clock, client, database, restores);
  }

  /** Runs a command that changes nothing. */
  read<T>(what: string, command: object): Promise<T> {
    return this.send(what, 'none', (db, options) => db.command<T>(command, options));
  }

  /**
   * The driver does not resend a raw command that may have run, and adds no write concern to it.
   *
   * @param expectedCode statements that fail with it are left in the reply's `writeErrors`
   */
  write<T>(what: string, command: object, expectedCode?: number): Promise<T> {
    const maxTimeMS = this.settings.requestTimeoutMs;
    const writeConcern = { w: 'majority', j: true, wtimeout: Math.ceil(maxTimeMS * 0.8) };
    return this.send(what, effectOf(command), async (db, options) => {
      const reply = await db.command<T & WriteReply>({ ...command, writeConcern, maxTimeMS }, options);
      const { writeConcernError, writeErrors } = reply;
      const failure = writeConcernError ?? writeErrors?.find(({ code }) => code !== expectedCode);
      if (failure) throw Object.assign(new Error(failure.errmsg), { code: failure.code, writeConcernError });
      return reply;
    });
  }

  aggregate<T>(what: string, pipeline: object[], level: ReadConcern, session?: Session): Promise<T[]> {
    const read = {
      ...(session && { session }),
      readConcern: { level },
      maxTimeMS: this.settings.requestTimeoutMs,
      batchSize: 10_000,
    };
    return this.send(what, 'none', (db, options) =>
      db
        .collection(this.collection)
        .aggregate<T>(pipeline, { ...options, ...read })
        .toArray(),
    );
  }

  /** Reads majority-committed data that includes all that an earlier command with this `operationTime` has seen. */
  async aggregateAfter<T>(what: string, pipeline: object[], operationTime: unknown): Promise<T[]> {
    const session = this.client(true).startSession({ causalConsistency: true });
    try {
      session.advanceOperationTime(operationTime);
      return await this.aggregate(what, pipeline, 'majority', session);
    } finally {
      // Only returns the session to the client's pool.
      await session.endSession();
    }
  }

  /** Overrides the client's `timeoutMS`, which can be shorter than the server's wait for a change. */
  watch<T>(pipeline: object[], maxAwaitTimeMS: number, resumeAfter?: unknown): ChangeStream<T> {
    return this.databaseOf(this.client())
      .collection(this.collection)
      .watch<T>(pipeline, {
        ...FIXED_OPTIONS,
        timeoutMS: this.settings.requestTimeoutMs + 1_000,
        maxAwaitTimeMS,
        ...(resumeAfter !== undefined && { resumeAfter }),
      });
  }

  /** Opens and closes a change stream, without waiting for a change. */
  probeChangeStream(): Promise<unknown> {
    return this.send(`watch ${this.namespace}`, 'none', () => {
      const stream = this.watch([], 1);
      return stream.tryNext().finally(() => stream.close());
    });
  }

  private async send<T>(
    what: string,
    effect: Effect,
    request: (db: Database, options: object) => Promise<T>,
  ): Promise<T> {
    const { settings } = this;
    const abort = settings.source.isSupplied ? new AbortController() : undefined;
    const sent = { sentAtMs: 0 };
    let entered: PoolQueue | undefined;
    try {
      const client = this.client(true);
      if (isClosed(client)) throw closedClient(`MongoDB at ${settings.node}`, what, undefined);
      if (lacksPrimary(client)) await this.waitForPrimary(what, client);
      const pool = settings.source.isSupplied ? PoolQueue.of(client) : undefined;
      if (pool && !pool.tryEnter()) await this.waitForConnection(what, pool);
      entered = pool;
      sent.sentAtMs = this.clock.now();
      if (!settings.source.isSupplied) this.closeSuspects(client, sent.sentAtMs);
      this.inFlight.add(sent);
      const response = repeatAfterStall(
        this.clock,
        settings.requestTimeoutMs,
        (error) => isUnsent(failureOf(error)),
        () => request(this.databaseOf(client), { ...this.options, signal: abort?.signal }),
      );
      return await within(this.clock, settings.requestTimeoutMs, response);
    } catch (error) {
      // Frees the pooled connection of a request that timed out.
      abort?.abort();
      throw error instanceof BackendError
        ? error
        : requestError(settings.node, this.namespace, what, failureOf(error), effect);
    } finally {
      this.inFlight.delete(sent);
      entered?.leave();
    }
  }

  private async waitForConnection(what: string, pool: PoolQueue): Promise<void> {
    const { node, requestTimeoutMs } = this.settings;
    if (await pool.wait(this.clock, requestTimeoutMs)) return;
    throw new BackendError(
      `MongoDB at ${node} did not ${what}: no connection of the pool became free within ${requestTimeoutMs} ms.`,
      'denied',
      { code: 'BACKEND_UNREACHABLE', node },
    );
  }

  /** Connections that a firewall drops silently die together, and each would cost a caller one timeout. */
  private closeSuspects(client: DriverClient, nowMs: number): void {
    const [oldest] = this.inFlight;
    const stalledMs = nowMs - (oldest?.sentAtMs ?? nowMs);
    if (stalledMs >= SUSPECT_AFTER_MS) closeIdleConnections(client, SUSPECT_AFTER_MS);
  }

  /**
   * Keeps requests out of the driver, which would queue them for up to 30 s and send them long after their callers
   * gave up. One ping waits there instead, which makes the driver look for a primary twice per second.
   */
  private async waitForPrimary(what: string, client: DriverClient): Promise<void> {
    this.restores.check(client);
    this.discovery ??= this.databaseOf(client)
      .command({ ping: 1 }, { ...this.options })
      .catch(() => undefined)
      .then(() => {
        this.discovery = undefined;
        return this.discoveryWaiters.forEach((wake) => wake());
      });
    let wake!: () => void;
    const discovered = new Promise<void>((resolve) => {
      this.discoveryWaiters.add((wake = resolve));
    });
    await settledWithin(this.clock, PRIMARY_WAIT_MS, discovered);
    this.discoveryWaiters.delete(wake);
    if (!lacksPrimary(client)) return;
    const { node } = this.settings;
    const cause = serversOf(client).find(({ error }) => error)?.error;
    throw new BackendError(
      `MongoDB at ${node} did not ${what}: no primary is reachable${cause ? ` (${textOf(cause)})` : ''}.`,
      'denied',
      { code: 'BACKEND_UNREACHABLE', node },
    );
  }

  private databaseOf(client: DriverClient): Database {
    let db = this.databases.get(client);
    if (!db) {
      db = client.db(this.database, {
        ...FIXED_OPTIONS,
        readConcern: { level: 'majority' },
        writeConcern: { w: 'majority' },
      });
      this.databases.set(client, db);
    }
    return db;
  }
}

/** Only unordered commands have more than one statement. */
function effectOf({ updates, ordered }: { updates?: { multi?: boolean }[]; ordered?: boolean }): Effect {
  return ordered === false || updates?.[0]?.multi ? 'many' : 'one';
}
