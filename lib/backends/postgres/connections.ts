import type { Clock } from '../../common/clock.js';
import { BackendError } from '../../spi/backend-error.js';
import { poolEnd } from '../shared/sql/pool-end.js';
import { NotSent } from '../shared/sql/sql-error.js';
import { redact } from '../../common/redact.js';
import type { DriverOptions } from '../shared/connection/connection-options.js';
import { parametersOf, splitUrl } from '../shared/connection/connection-string.js';
import {
  clientLike,
  hangUp,
  idleCountOf,
  isInTransaction,
  loadPg,
  noted,
  type KnownPoolOptions,
  type PostgresClient,
  type PostgresPool,
  type PostgresPoolClient,
} from './postgres-client.js';
import { isLostStatement, NotCommitted, refusalOf } from './postgres-error.js';
import { SharedPool } from './shared-pool.js';

/** A user-supplied pool, or the options for a new one. */
export type PoolSource = { readonly pool: PostgresPool } | { readonly options: DriverOptions };

/** A server that has not answered by then is said to be down, and a connection that has not is closed. */
export const ANSWER_LIMIT_MS = 5_000;
const CLOSE_LIMIT_MS = 1_000;
/** For so long one connection of our own stays when nobody needs it, and any more of them. */
const IDLE_MS = 60_000;
const MORE_IDLE_MS = 10_000;
/** Who calls gives up after a second, and is to hear before that it was the application's pool that had nothing free. */
const PATIENCE_MS = 800;

const COMMON = {
  application_name: 'nestjs-interlock',
  keepAlive: true,
  // whatever lies in between may forget a connection that is silent, long before the system's two hours
  keepAliveInitialDelayMillis: 10_000,
  connectionTimeoutMillis: ANSWER_LIMIT_MS,
};

/** The connections to one database, from a pool of our own or the application's: lent, and closed when they are spoilt. */
export class PostgresConnections {
  /** Set once the locks are in use; a start has more time. */
  isStarted = false;
  /** Only where the pool was handed in. */
  private readonly shared: SharedPool | undefined;
  /** A pool tells of idle connections that break; without a listener that would end the process. */
  private readonly onIdleError = (): void => undefined;

  private constructor(
    private readonly pool: PostgresPool,
    readonly own: boolean,
    /** One that is not open yet; undefined where the pool does not say how. */
    readonly makeClient: () => PostgresClient | undefined,
    private readonly clock: Clock,
    /** Of a pool of our own: those that are there or are being made. */
    private readonly clients: ReadonlySet<PostgresClient> = new Set(),
  ) {
    this.shared = own ? undefined : new SharedPool(pool, clock, ANSWER_LIMIT_MS);
    pool.on('error', this.onIdleError);
  }

  /** Connects to nobody yet. */
  static async to(target: PoolSource, clock: Clock): Promise<PostgresConnections> {
    if ('pool' in target) {
      const { pool } = target;
      return new PostgresConnections(pool, false, () => clientLike(pool), clock);
    }
    const { options } = target;
    const { Pool, Client } = await loadPg();
    const clients = new Set<PostgresClient>();
    const given = {
      ...COMMON,
      idleTimeoutMillis: IDLE_MS,
      ...options,
    };
    const pool = new Pool({ Client: noted(Client, clients), ...given });
    if (options['idleTimeoutMillis'] === undefined) letMoreGoSooner(pool);
    return new PostgresConnections(pool, true, () => new Client(given), clock, clients);
  }

  /** Others to another address, none of them open yet. */
  static async clientsTo(options: DriverOptions): Promise<() => PostgresClient> {
    const { Client } = await loadPg();
    return () => new Client({ ...COMMON, ...options });
  }

  get options(): KnownPoolOptions {
    return this.pool.options;
  }

  /** For people. */
  get address(): string {
    return addressOf(this.options);
  }

  /** A connection on loan. It goes back when the server has answered and can be asked again, and else is closed. */
  async using<T>(work: (connection: PostgresPoolClient) => Promise<T>): Promise<T> {
    const connection = await this.borrow();
    let broken = false;
    const onError = (): void => {
      broken = true;
    };
    connection.on('error', onError);
    try {
      const answer = await work(connection);
      // whoever had it before may undo with it what has been answered here
      if (isInTransaction(connection)) throw new NotCommitted();
      return answer;
    } catch (error) {
      broken ||= isInTransaction(connection) || isSpoilt(error);
      throw error;
    } finally {
      connection.off('error', onError);
      connection.release(broken);
    }
  }

  /** Has each connection that is made from here on do this first. */
  runOnConnect(query: string): void {
    this.pool.on('connect', (connection) => {
      connection.query(query).catch(() => undefined);
    });
  }

  /** Closes what is ours. */
  async close(): Promise<void> {
    if (this.shared) {
      this.pool.off('error', this.onIdleError);
      return this.shared.close(CLOSE_LIMIT_MS);
    }
    const streams = [...this.clients].flatMap(({ connection }) => connection?.stream ?? []);
    await poolEnd(this.clock, CLOSE_LIMIT_MS, this.pool.end(), streams);
  }

  private async borrow(): Promise<PostgresPoolClient> {
    try {
      if (!this.shared) return await this.pool.connect();
      return await this.shared.connect(this.isStarted ? PATIENCE_MS : ANSWER_LIMIT_MS);
    } catch (error) {
      throw new NotSent(error);
    }
  }
}

/** Returns `host:port` for messages. */
export function addressOf({ connectionString = '', host, port }: KnownPoolOptions): string {
  const { scheme, hosts, path, fragment } = splitUrl(connectionString);
  const named = parametersOf(connectionString).get('host');
  if (`${path}${fragment}`.includes('@')) return 'the configured address';
  if (named) return named;
  if (scheme && hosts && URL.canParse(connectionString)) return /:\d+$/.test(hosts) ? hosts : `${hosts}:5432`;
  return `${redact(host || process.env['PGHOST'] || 'localhost')}:${port ?? process.env['PGPORT'] ?? 5432}`;
}

/** Runs `work` on a connection of its own. */
export async function withClient<T>(
  options: DriverOptions,
  work: (client: PostgresClient) => Promise<T>,
): Promise<T> {
  const client = (await PostgresConnections.clientsTo(options))();
  client.on('error', () => undefined);
  try {
    await client.connect().catch((error: unknown) => {
      throw new NotSent(error);
    });
    return await work(client);
  } finally {
    hangUp(client);
  }
}

/**
 * A server allows a hundred connections, and there may be many replicas. pg looks at this option whenever a connection comes
 * back, and lends the one that came last.
 */
function letMoreGoSooner(pool: PostgresPool): void {
  const idleTimeoutMillis = { get: () => (idleCountOf(pool) === 0 ? IDLE_MS : MORE_IDLE_MS) };
  Object.defineProperty(pool.options, 'idleTimeoutMillis', idleTimeoutMillis);
}

/** Whether the connection that it came over is of no use any more. */
function isSpoilt(error: unknown): boolean {
  const refusal = refusalOf(error);
  if (refusal === undefined) return !(error instanceof BackendError);
  return refusal === 'transaction' || refusal === 'readOnly' || isLostStatement(error);
}
