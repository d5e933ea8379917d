import type { Clock, Timer } from '../../seam/clock.js';
import type { Dreamer, Sleep } from '../sql/sleep.js';
import { within } from '../time-limit.js';
import { coreOf, hangUp, streamsOf, type CoreConnection, type MysqlPool } from './mysql-client.js';
import { isEnded } from './mysql-error.js';
import { CLUSTERED, NAMED, nightOf, NO_LIMIT, SLEEP, SLEEP_MS, sleepNameOf } from './sleep-texts.js';

/** What is later than that never comes. */
const SILENCE_MS = SLEEP_MS + 5_000;
/** After a session that could not be had, was cut, or does not do as it should. */
const REST_MS = 30_000;
/** Whoever was woken has so long to ask before the sleep goes on, which would take this process and the server from him. */
const UP_MS = 5;

/**
 * One session that does nothing but sleep, again and again, for as long as somebody waits. It is beside the pool that steps
 * go through: a pool that is small would have none left for them.
 */
export class MysqlSleep implements Sleep {
  dreamer: Dreamer | undefined;
  /** Those that the session has, and those that it is to have as well. */
  private readonly names = new Set<string>();
  private readonly newNames = new Set<string>();
  private pool: MysqlPool | undefined;
  private connection: CoreConnection | undefined;
  private timer: Timer | undefined;
  private night = '';
  private isOpen = false;
  private isUp = false;
  private isClosed = false;
  private restUntilMs = -Infinity;

  /**
   * @param connect makes a pool for one connection
   * @param take a lock by name, for a connection that lasts; another one may have it already
   */
  constructor(
    private readonly clock: Clock,
    private readonly connect: () => Promise<MysqlPool>,
    private readonly take: (name: string) => Promise<unknown>,
  ) {}

  get isAsleep(): boolean {
    return this.connection !== undefined;
  }

  coverFor(owner: string): void {
    const name = sleepNameOf(owner);
    if (name === undefined || this.isClosed || this.clock.now() < this.restUntilMs) return;
    if (!this.names.has(name)) this.newNames.add(name);
    if (!this.isOpen) void this.open(nightOf(name));
  }

  resume(): boolean {
    if (!this.isUp || !this.connection) return false;
    this.sleep(this.connection);
    return true;
  }

  /**
   * Rejects never, and takes no longer than that.
   *
   * @param wake ends the sleep of that name
   */
  async close(limitMs: number, wake: (name: string) => Promise<unknown>): Promise<void> {
    const { pool, connection } = this;
    const [name] = this.names;
    this.isClosed = true;
    if (!pool || !connection || name === undefined) return this.hangUp();
    // the server would else note that a client has gone without a word
    this.forget();
    await within(this.clock, limitMs, Promise.all([wake(name), pool.end()])).catch(() => hangUp(connection));
  }

  private async open(night: string): Promise<void> {
    this.isOpen = true;
    this.night = night;
    try {
      await this.take(night);
      const pool = await this.connect();
      if (this.isClosed) return await pool.end();
      this.pool = pool;
      coreOf(pool).getConnection((_, connection) => {
        if (this.pool !== pool) return;
        if (!connection) return this.rest();
        this.begin(connection);
      });
    } catch {
      this.rest();
    }
  }

  private begin(connection: CoreConnection): void {
    this.connection = connection;
    this.listenForSilence();
    connection.query({ sql: NO_LIMIT }, () => undefined);
    connection.query({ sql: CLUSTERED }, (error, rows) => {
      if (this.connection !== connection) return;
      if (error) this.rest();
      else if ((rows as unknown[]).length > 0) this.rest(Infinity);
      else this.sleep(connection);
    });
  }

  private sleep(connection: CoreConnection): void {
    const { clock, newNames } = this;
    this.isUp = false;
    this.listenForSilence();
    for (const name of newNames) {
      this.names.add(name);
      connection.query({ sql: NAMED, values: [name] }, (error, rows) => {
        const isMine = !error && (rows as unknown[]).length > 0;
        if (this.connection === connection && !isMine) this.rest();
      });
    }
    newNames.clear();
    const sinceMs = clock.now();
    connection.query({ sql: SLEEP, values: [this.night] }, (error, found) => {
      if (this.connection !== connection) return;
      this.timer?.clear();
      const isWoken =
        isEnded(error) || (!error && (found as { readonly affectedRows?: number }).affectedRows === 1);
      // the other connection is gone, there is a limit for statements, or something in between has kept an answer
      const isOver = !error && !isWoken && clock.now() - sinceMs >= SLEEP_MS / 2;
      const isSleepless = !isWoken && !isOver;
      if (isSleepless) return this.rest();
      if (isWoken) this.getUp();
      else if (this.dreamer?.size) this.sleep(connection);
      else this.end();
    });
  }

  private getUp(): void {
    this.isUp = true;
    this.timer = this.clock.setTimer(() => this.resume(), UP_MS);
    this.dreamer?.wake();
  }

  private listenForSilence(): void {
    this.timer?.clear();
    this.timer = this.clock.setTimer(() => this.rest(), SILENCE_MS, true);
  }

  /** Nobody waits. */
  private end(): void {
    const { pool } = this;
    this.forget();
    pool?.end().catch(() => undefined);
  }

  /** Whoever waits asks, as he does in any case. */
  private rest(forMs = REST_MS): void {
    this.restUntilMs = this.clock.now() + forMs;
    this.hangUp();
  }

  private hangUp(): void {
    const { pool, connection } = this;
    this.forget();
    if (connection) hangUp(connection);
    // also of one that is being made
    if (pool) for (const stream of streamsOf(coreOf(pool))) stream.destroy();
    pool?.end().catch(() => undefined);
  }

  private forget(): void {
    this.timer?.clear();
    this.pool = undefined;
    this.connection = undefined;
    this.isOpen = false;
    this.isUp = false;
    this.names.clear();
    this.newNames.clear();
  }
}
