import type { Clock } from '../../common/clock.js';
import { poolEnd } from '../shared/sql/pool-end.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { within } from '../shared/time-limit.js';
import {
  isExhausted,
  poolLike,
  type PostgresClient,
  type PostgresPool,
  type PostgresPoolClient,
} from './postgres-client.js';

/** They are enough for thousands of steps a second. */
const SPARE_CONNECTIONS = 2;
const SPARE_IDLE_MS = 5_000;

/**
 * The application's own pool, as the locks borrow from it. While it has no connection free they use a few spare ones:
 * a renewal that waits for the application's transactions comes too late, though the server is idle.
 */
export class SharedPool {
  private readonly spareClients = new Set<PostgresClient>();
  private spare: PostgresPool | undefined;
  private isClosed = false;

  constructor(
    private readonly pool: PostgresPool,
    private readonly clock: Clock,
    /** For a server to answer. */
    private readonly limitMs: number,
  ) {}

  /** @param patienceMs how long to wait for the application to give one back, where no spare one can be had */
  async connect(patienceMs: number): Promise<PostgresPoolClient> {
    if (!isExhausted(this.pool)) return this.connectShared(this.limitMs);
    const spare = await this.connectSpare(patienceMs);
    if (spare) return spare;
    return this.connectShared(patienceMs).catch((error: unknown) => {
      throw new Error(`the pool had no free connection (${messageOf(error)})`, { cause: error });
    });
  }

  /** Closes what is ours; the pool stays open. */
  async close(limitMs: number): Promise<void> {
    this.isClosed = true;
    if (!this.spare) return;
    const streams = [...this.spareClients].flatMap(({ connection }) => connection?.stream ?? []);
    await poolEnd(this.clock, limitMs, this.spare.end(), streams);
  }

  /** Undefined when there is none to be had: the pool does not say how to make one, or the server allows no more. */
  private async connectSpare(patienceMs: number): Promise<PostgresPoolClient | undefined> {
    if (this.isClosed) return undefined;
    const startMs = this.clock.now();
    try {
      this.spare ??= this.makeSpare();
      return await this.spare?.connect();
    } catch (error) {
      // silence is the server's, and whoever asked has given up
      if (this.clock.now() - startMs >= patienceMs) throw error;
      return undefined;
    }
  }

  private makeSpare(): PostgresPool | undefined {
    const spare = poolLike(this.pool, this.spareClients, {
      max: SPARE_CONNECTIONS,
      min: 0,
      idleTimeoutMillis: SPARE_IDLE_MS,
      connectionTimeoutMillis: this.limitMs,
    });
    // an idle connection that breaks is gone from the pool, and nobody has to hear of it
    spare?.on('error', () => undefined);
    return spare;
  }

  private async connectShared(limitMs: number): Promise<PostgresPoolClient> {
    const coming = this.pool.connect();
    try {
      return await within(this.clock, limitMs, coming);
    } catch (error) {
      // it may come after all, when it is of no use to anybody here
      coming.then(
        (connection) => connection.release(),
        () => undefined,
      );
      throw error;
    }
  }
}
