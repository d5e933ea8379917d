/** The uses of pg's undocumented members, each covered by a canary test. */
import type { EventEmitter } from 'node:events';
import type { Duplex } from 'node:stream';
import { followCredentials } from '../shared/connection/current-credentials.js';
import { baseClassOf } from '../../common/reflection.js';
import type { Stream } from '../shared/sql/pool.js';
import type { DriverOptions } from '../shared/connection/connection-options.js';
import {
  loadPg,
  type KnownPoolOptions,
  type PostgresClient,
  type PostgresModule,
  type PostgresPool,
  type PostgresPoolClient,
} from './postgres-client.js';

/** Returns the values that pg would connect with, after applying the URL, the environment and its defaults. */
export async function resolveParameters(options: DriverOptions): Promise<DriverOptions> {
  const { Client } = await loadPg();
  const client: object = new Client({ ...options, stream: undefined });
  const { connectionParameters } = client as { connectionParameters: DriverOptions };
  // The password is not enumerable.
  return { ...connectionParameters, password: connectionParameters['password'] };
}

/** Detects a single `Client`, which has a `connect` method like a pool. */
export function isClient(target: unknown): boolean {
  return (
    typeof target === 'object' && target !== null && 'connect' in target && 'connectionParameters' in target
  );
}

/** Creates a client with the pool's options; undefined if the pool does not expose its client class. */
export function clientLike(pool: PostgresPool): PostgresClient | undefined {
  const { Client } = pool as Partial<Pick<PostgresModule, 'Client'>>;
  return typeof Client === 'function' ? new Client(pool.options) : undefined;
}

/**
 * Creates a second pool with the same options and 'connect' listeners; undefined if the pool does not expose its client
 * class.
 */
export function poolLike(
  pool: PostgresPool,
  extend: (Client: PostgresModule['Client']) => PostgresModule['Client'],
  options: object,
): PostgresPool | undefined {
  const { Client } = pool as Partial<Pick<PostgresModule, 'Client'>>;
  // An application's subclass may take other arguments.
  const Pool = baseClassOf(pool, 'connect') as PostgresModule['Pool'] | undefined;
  if (typeof Client !== 'function' || !Pool) return undefined;
  // The password is not enumerable.
  const { password } = pool.options as KnownPoolOptions;
  const clone = new Pool({
    ...pool.options,
    password,
    ...options,
    Client: extend(Client),
  });
  followCredentials(clone.options, () => {
    const current = pool.options as KnownPoolOptions;
    return { user: current.user, password: current.password, connectionString: current.connectionString };
  });
  clone.on('connect', (connection) => (pool as unknown as EventEmitter).emit('connect', connection));
  return clone;
}

/** Whether `end()` has been called. */
export function isEnding(pool: PostgresPool): boolean {
  return (pool as { readonly ending?: boolean }).ending === true;
}

/** Closes a connection immediately, in any state. */
export function destroyClient(client: PostgresClient): void {
  // Errors during the shutdown are irrelevant.
  client.end().catch(() => undefined);
  destroySocket(client);
}

/** Fails the query in flight, without waiting for the server. */
export function destroySocket(client: object): void {
  (client as PostgresClient).connection?.stream?.destroy();
}

/** Fails a connection attempt. pg-native has no socket. */
export function abortConnect(client: PostgresClient, reason: Error): void {
  const socket = client.connection?.stream as Duplex | undefined;
  if (socket) socket.destroy(reason);
  else destroyClient(client);
}

/** Requests a connection. `withdraw` removes the request from the pool's queue, and returns whether it was still waiting there. */
export function requestConnection(pool: PostgresPool): {
  readonly connecting: Promise<PostgresPoolClient>;
  readonly withdraw: () => boolean;
} {
  const { _pendingQueue: queue = [] } = pool as { readonly _pendingQueue?: object[] };
  const before = queue.length;
  const connecting = pool.connect();
  const request = queue[before];
  return {
    connecting,
    withdraw() {
      const at = request ? queue.indexOf(request) : -1;
      if (at >= 0) queue.splice(at, 1);
      return at >= 0;
    },
  };
}

/** Returns a `query_timeout` that never expires. pg replaces 0 with the connection's own setting. */
export function noQueryTimeout(client: object): number {
  const { connectionParameters } = client as { readonly connectionParameters?: DriverOptions };
  return connectionParameters?.['query_timeout'] ? 2 ** 31 - 1 : 0;
}

export function streamsOf(clients: Iterable<PostgresClient>): readonly Stream[] {
  return [...clients].flatMap(({ connection }) => connection?.stream ?? []);
}

/** Sets a variable idle timeout: pg reads the option on each release, and reuses connections in LIFO order. */
export function setIdleTimeout(pool: PostgresPool, timeoutMs: () => number): void {
  Object.defineProperty(pool.options, 'idleTimeoutMillis', { get: timeoutMs });
}

/** The protocol connection that pg passes to custom queries. */
export interface PostgresWire {
  readonly stream: { cork?(): void; uncork?(): void };
  /** The text of each prepared statement, by name. */
  readonly parsedStatements: Record<string, string>;
  /** The statements being prepared; absent in older versions of pg. */
  readonly submittedNamedStatements?: Record<string, string>;
  parse(statement: { readonly name: string; readonly text: string }): void;
  bind(values: { readonly statement: string; readonly values: readonly (string | null)[] }): void;
  execute(portal: object): void;
  close(statement: { readonly type: 'S'; readonly name: string }): void;
  sync(): void;
}

type Callback = (error: Error | undefined, rows: readonly string[]) => void;

/**
 * A statement that is prepared once per connection and returns one text column. It uses pg's Submittable interface, as
 * pg-cursor does, because pg's own query requests a row description each time, which costs more than the result.
 */
export class PreparedQuery {
  protected rows: string[] = [];

  /** @param callback wrapped by pg when a query timeout is set */
  constructor(
    readonly name: string,
    readonly text: string,
    private readonly values: readonly (string | null)[],
    readonly query_timeout: number,
    public callback: Callback,
  ) {}

  /** Called by pg, as are the handlers below. */
  submit(wire: PostgresWire): null {
    const { name, text, values } = this;
    const { stream, parsedStatements, submittedNamedStatements = {} } = wire;
    stream.cork?.();
    try {
      const isParsed = (parsedStatements[name] ?? submittedNamedStatements[name]) !== undefined;
      this.submitPrelude?.(wire, isParsed);
      if (!isParsed) {
        wire.parse({ name, text });
        if (name !== '') submittedNamedStatements[name] = text;
      }
      wire.bind({ statement: name, values });
      wire.execute({});
      wire.sync();
    } finally {
      stream.uncork?.();
    }
    return null;
  }

  protected submitPrelude?(wire: PostgresWire, isParsed: boolean): void;

  handleDataRow({ fields }: { readonly fields: readonly string[] }): void {
    this.rows.push(fields[0] ?? '');
  }

  handleError(error: Error): void {
    this.callback(error, []);
  }

  /** The statement is committed only at this point. */
  handleReadyForQuery(): void {
    this.callback(undefined, this.rows);
  }

  handleRowDescription(): void {}

  handleCommandComplete(): void {}

  handleEmptyQuery(): void {}

  handlePortalSuspended(): void {}
}

/**
 * Runs after another statement in the same round trip and implicit transaction, so that a transaction pooler keeps the
 * two together, and local settings end with them. With the name '', it is not kept prepared.
 */
export class QueryWithPrelude extends PreparedQuery {
  private isInPrelude = true;
  /** Set if this query prepares its statement. */
  private preparingOn: PostgresWire | undefined;

  constructor(
    private readonly prelude: string,
    ...query: ConstructorParameters<typeof PreparedQuery>
  ) {
    super(...query);
  }

  protected override submitPrelude(wire: PostgresWire, isParsed: boolean): void {
    wire.parse({ name: '', text: this.prelude });
    wire.bind({ statement: '', values: [] });
    wire.execute({});
    if (isParsed || this.name === '') return;
    this.preparingOn = wire;
    // An earlier attempt may have failed after it had prepared the statement.
    wire.close({ type: 'S', name: this.name });
  }

  override handleCommandComplete(): void {
    if (this.isInPrelude) this.rows = [];
    this.isInPrelude = false;
  }

  override handleError(error: Error): void {
    // pg has taken the prelude's confirmation for that of the statement, which may not exist.
    if (this.preparingOn) Reflect.deleteProperty(this.preparingOn.parsedStatements, this.name);
    super.handleError(error);
  }
}

/** A client that accepts custom queries. */
interface SubmittableClient {
  /** Absent in other clients, such as pg-native. */
  readonly connection?: object;
  /** Pipelining supports only pg's own queries. */
  readonly pipeline?: boolean;
  query(step: PreparedQuery): unknown;
}

export function acceptsCustomQueries(client: object): client is SubmittableClient {
  const { connection, pipeline = false } = client as Partial<SubmittableClient>;
  return connection !== undefined && 'parsedStatements' in connection && !pipeline;
}
