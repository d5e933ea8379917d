import type { Clock, Timer } from '../../common/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Dreamer, Holding, Sleep } from '../shared/sql/sleep.js';
import { setImmediate } from '../../common/native-scheduling.js';
import { within } from '../shared/time-limit.js';
import {
  coreOf,
  hangUp,
  replyIn,
  send,
  streamsOf,
  type CoreConnection,
  type MysqlPool,
  type MysqlReading,
} from './mysql-client.js';
import { isEnded } from './mysql-error.js';
import { CLUSTERED, NAMED, nightOf, READS_COMMITTED, SET_UP, SLEEP_MS, sleepNameOf } from './sleep-texts.js';

/** What is later than that never comes. */
const SILENCE_MS = SLEEP_MS + 5_000;
/** After a session that could not be had, was cut, or does not do as it should. */
const REST_MS = 30_000;
/** Where somebody waited, somebody soon does again, and a new session takes as long as ten hand-offs. */
const IDLE_MS = 60_000;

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
  /** When it last began to sleep, or got up. */
  private sinceMs = 0;
  private night = '';
  /** The key that was last waited for. */
  private watched = '';
  private isOpen = false;
  private isUp = false;
  private isClosed = false;
  private restUntilMs = -Infinity;

  /**
   * @param call of the procedure that sleeps
   * @param connect makes a pool for one connection
   * @param take a lock by name, for a connection that lasts; another one may have it already
   */
  constructor(
    private readonly clock: Clock,
    private readonly call: string,
    private readonly reading: MysqlReading | undefined,
    private readonly connect: () => Promise<MysqlPool>,
    private readonly take: (name: string) => Promise<unknown>,
  ) {}

  get isAsleep(): boolean {
    return this.connection !== undefined;
  }

  coverFor({ key, owner }: Claim): void {
    this.watched = key;
    const name = sleepNameOf(owner);
    if (name === undefined || this.isClosed || this.clock.now() < this.restUntilMs) return;
    if (!this.names.has(name)) this.newNames.add(name);
    if (!this.isOpen) void this.open(nightOf(name));
  }

  /** A claim for that key is being sent that will probably have to wait: the sleep goes on behind it, not behind its answer. */
  expect(key: string): void {
    if (!this.isUp) return;
    this.watched = key;
    setImmediate(() => {
      if (this.isUp && this.connection) this.sleep(this.connection);
    });
  }

  resume(): boolean {
    // a sleep for nobody would look at the wrong key for the next one
    if (!this.isUp || !this.connection || !this.dreamer?.size) return false;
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
    this.sinceMs = this.clock.now();
    this.watch();
    for (const sql of [SET_UP, READS_COMMITTED])
      connection.query({ sql }, (error) => {
        if (error && this.connection === connection) this.rest();
      });
    connection.query({ sql: CLUSTERED }, (error, rows) => {
      if (this.connection !== connection) return;
      if (error) this.rest();
      else if ((rows as unknown[]).length > 0) this.rest(Infinity);
      else this.sleep(connection);
    });
  }

  private sleep(connection: CoreConnection): void {
    const { clock, newNames, night, watched, isUp: wasUp } = this;
    this.isUp = false;
    this.sinceMs = clock.now();
    for (const name of newNames) {
      this.names.add(name);
      connection.query({ sql: NAMED, values: [name] }, (error, rows) => {
        const isMine = !error && (rows as unknown[]).length > 0;
        if (this.connection === connection && !isMine) this.rest();
      });
    }
    newNames.clear();
    send(connection, 'query', { sql: this.call, values: [night, watched] }, this.reading, (error, found) => {
      if (this.connection !== connection) return;
      if (isEnded(error) || Array.isArray(found)) {
        this.getUp();
        return this.dreamer?.wake(holdingIn(found, watched));
      }
      // the other connection is gone, there is a limit for statements, or something in between has kept an answer
      const isSleepless = Boolean(error) || clock.now() - this.sinceMs < SLEEP_MS / 2;
      // servers close what is idle, and that says nothing of the next session
      if (isSleepless) return this.rest(wasUp ? 0 : REST_MS);
      if (this.dreamer?.size) this.sleep(connection);
      else this.getUp();
    });
  }

  /** For a sleep that is not answered, and for a session that nobody needs. One timer: a crowd ends a sleep at each turn. */
  private watch(): void {
    const leftMs = this.sinceMs + (this.isUp ? IDLE_MS : SILENCE_MS) - this.clock.now();
    if (leftMs > 0) this.timer = this.clock.setTimer(() => this.watch(), Math.min(leftMs, SILENCE_MS), true);
    else if (this.isUp) this.end();
    else this.rest();
  }

  /** Until somebody has a reason for the next sleep. */
  private getUp(): void {
    this.isUp = true;
    this.sinceMs = this.clock.now();
  }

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

/** By what an ended sleep has answered. */
function holdingIn(sets: unknown, key: string): Holding | undefined {
  const [fence, owner] = replyIn(sets)?.split(' ') ?? [];
  return fence && owner ? { key, owner, fence: BigInt(fence) } : undefined;
}
