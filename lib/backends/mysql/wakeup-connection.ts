/** Emulates notifications on MySQL: a dedicated connection blocks on the server until a releaser interrupts it. */
import type { Clock, Timer } from '../../common/time/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { WakeupListener, CurrentHolder, WakeupSource } from '../shared/polling/wakeup-source.js';
import { setImmediate } from '../../common/async/native-scheduling.js';
import { setResponseTimer, within } from '../../common/time/timeouts.js';
import {
  procedureReply,
  send,
  type CoreConnection,
  type MysqlPool,
  type MysqlReading,
} from './mysql-client.js';
import { isInterrupted } from './mysql-error.js';
import {
  CLUSTERED,
  TRY_NAMED_LOCK,
  blockerNameOf,
  READS_COMMITTED,
  SET_UP,
  SLEEP_MS,
  wakeupNameOf,
} from './wakeup-sql.js';
import { coreOf, destroyConnection, streamsOf } from './driver-internals.js';

/** A sleep that has not returned by then is considered lost. */
const SLEEP_TIMEOUT_MS = SLEEP_MS + 5_000;
/** The delay after a connection that failed, was closed or misbehaved. */
const SUSPEND_MS = 30_000;
/** Kept this long because contention tends to recur, and reconnecting costs as much as ten handoffs. */
const IDLE_MS = 60_000;

/**
 * A connection that sleeps repeatedly while this process has waiters. It is outside the pool, which may be too small to
 * spare one.
 *
 * States: disconnected, connecting (`isOpen`), sleeping, awake (`isAwake`), suspended after a failure, and closed.
 * Waiters poll in every state, so a missed wake-up only adds latency.
 */
export class WakeupConnection implements WakeupSource {
  listener: WakeupListener | undefined;
  /** The named locks that the connection holds, and those that it has yet to acquire. */
  private readonly names = new Set<string>();
  private readonly newNames = new Set<string>();
  private pool: MysqlPool | undefined;
  private connection: CoreConnection | undefined;
  private timer: Timer | undefined;
  /** When the last sleep began or ended. */
  private sinceMs = 0;
  private blockerName = '';
  /** The most recently awaited key. */
  private watchedKey = '';
  private isOpen = false;
  private isAwake = false;
  private isClosed = false;
  private suspendedUntilMs = -Infinity;

  /**
   * @param call returns the CALL of the sleep procedure
   * @param connect creates a pool of one connection
   * @param acquireNamedLock acquires a named lock on a long-lived pooled connection; another may already hold it
   */
  constructor(
    private readonly clock: Clock,
    private readonly call: () => string,
    private readonly reading: MysqlReading | undefined,
    private readonly connect: () => Promise<MysqlPool>,
    private readonly acquireNamedLock: (name: string) => Promise<unknown>,
  ) {}

  get isConnected(): boolean {
    return this.connection !== undefined;
  }

  subscribe({ key, owner }: Claim): void {
    this.watchedKey = key;
    const name = wakeupNameOf(owner);
    if (name === undefined || this.isClosed || this.clock.now() < this.suspendedUntilMs) return;
    if (!this.names.has(name)) this.newNames.add(name);
    if (!this.isOpen) void this.open(blockerNameOf(name));
  }

  /** Resumes sleeping as soon as a claim that will probably queue is sent, without waiting for its response. */
  expect(key: string): void {
    if (!this.isAwake) return;
    this.watchedKey = key;
    setImmediate(() => {
      if (this.isAwake && this.connection) this.sleep(this.connection);
    });
  }

  resume(): boolean {
    // A sleep without waiters would watch the wrong key for the next one.
    if (!this.isAwake || !this.connection || !this.listener?.size) return false;
    this.sleep(this.connection);
    return true;
  }

  /**
   * Resolves within `limitMs` and never rejects.
   *
   * @param wake interrupts the sleep with that name
   */
  async close(limitMs: number, wake: (name: string) => Promise<unknown>): Promise<void> {
    const { pool, connection } = this;
    const [name] = this.names;
    this.isClosed = true;
    if (!pool || !connection || name === undefined) return this.disconnect();
    // Closes gracefully, or the server would log an aborted connection.
    this.reset();
    await within(this.clock, limitMs, Promise.all([wake(name), pool.end()])).catch(() =>
      destroyConnection(connection),
    );
  }

  private async open(blockerName: string): Promise<void> {
    this.isOpen = true;
    this.blockerName = blockerName;
    try {
      await this.acquireNamedLock(blockerName);
      const pool = await this.connect();
      if (this.isClosed) return await pool.end();
      this.pool = pool;
      coreOf(pool).getConnection((_, connection) => {
        if (this.pool !== pool) return;
        if (!connection) return this.suspend();
        this.begin(connection);
      });
    } catch {
      this.suspend();
    }
  }

  private begin(connection: CoreConnection): void {
    this.connection = connection;
    this.sinceMs = this.clock.now();
    this.watch();
    for (const sql of [SET_UP, READS_COMMITTED])
      connection.query({ sql }, (error) => {
        if (error && this.connection === connection) this.suspend();
      });
    connection.query({ sql: CLUSTERED }, (error, rows) => {
      if (this.connection !== connection) return;
      if (error) this.suspend();
      else if ((rows as unknown[]).length > 0) this.suspend(Infinity);
      else this.sleep(connection);
    });
  }

  private sleep(connection: CoreConnection): void {
    const { clock, newNames, blockerName, watchedKey, isAwake: wasAwake } = this;
    this.isAwake = false;
    this.sinceMs = clock.now();
    for (const name of newNames) {
      this.names.add(name);
      connection.query({ sql: TRY_NAMED_LOCK, values: [name] }, (error, rows) => {
        const isMine = !error && (rows as unknown[]).length > 0;
        if (this.connection === connection && !isMine) this.suspend();
      });
    }
    newNames.clear();
    send(
      connection,
      'query',
      { sql: this.call(), values: [blockerName, watchedKey] },
      this.reading,
      (error, found) => {
        if (this.connection !== connection) return;
        if (isInterrupted(error) || Array.isArray(found)) {
          this.markAwake();
          return this.listener?.wake(parseHolder(found, watchedKey));
        }
        // The blocking connection is gone, a statement timeout applies, or a proxy cached the response.
        const returnedEarly = Boolean(error) || clock.now() - this.sinceMs < SLEEP_MS / 2;
        // Servers close idle connections, which is no reason to delay the next one.
        if (returnedEarly) return this.suspend(wasAwake ? 0 : SUSPEND_MS);
        if (this.listener?.size) this.sleep(connection);
        else this.markAwake();
      },
    );
  }

  /** Detects a lost sleep and an idle connection. One timer serves all sleeps, since each handoff ends one. */
  private watch(): void {
    const leftMs = this.sinceMs + (this.isAwake ? IDLE_MS : SLEEP_TIMEOUT_MS) - this.clock.now();
    if (leftMs > 0)
      this.timer = setResponseTimer(this.clock, () => this.watch(), Math.min(leftMs, SLEEP_TIMEOUT_MS), true);
    else if (this.isAwake) this.end();
    else this.suspend();
  }

  private markAwake(): void {
    this.isAwake = true;
    this.sinceMs = this.clock.now();
  }

  private end(): void {
    const { pool } = this;
    this.reset();
    pool?.end().catch(() => undefined);
  }

  /** Disconnects for a while, leaving waiters to poll. */
  private suspend(forMs = SUSPEND_MS): void {
    this.suspendedUntilMs = this.clock.now() + forMs;
    this.disconnect();
  }

  private disconnect(): void {
    const { pool, connection } = this;
    this.reset();
    if (connection) destroyConnection(connection);
    // Includes a socket that is still connecting.
    if (pool) for (const stream of streamsOf(coreOf(pool))) stream.destroy();
    pool?.end().catch(() => undefined);
  }

  private reset(): void {
    this.timer?.clear();
    this.pool = undefined;
    this.connection = undefined;
    this.isOpen = false;
    this.isAwake = false;
    this.names.clear();
    this.newNames.clear();
  }
}

/** Parses the result of an interrupted sleep. */
function parseHolder(sets: unknown, key: string): CurrentHolder | undefined {
  const [fence, owner] = procedureReply(sets)?.split(' ') ?? [];
  return fence && owner ? { key, owner, fence: BigInt(fence) } : undefined;
}
