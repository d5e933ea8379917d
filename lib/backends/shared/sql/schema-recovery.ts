import { BackendError } from '../../../spi/backend-error.js';
import type { Timer } from '../../../common/time/clock.js';
import type { BackendContext } from '../../../spi/lock-backend.js';
import type { SqlLink } from '../../../spi/server-link.js';
import type { RecoveringLink, SchemaCheck } from '../../../storage/sql/schema/feature-table.js';
import { isMissing, recreatedWhileRunning, refusedUntilRecreated } from './dropped-tables.js';
import { messageOf } from './sql-error.js';
import type { SqlSession } from './sql-session.js';

const POLL_MS = 1_000;
const MAX_DELAY_MS = 30_000;

/**
 * Recreates tables and routines that were dropped while the process runs. It waits until they have been missing for the
 * default TTL: empty tables would grant keys whose leases are still valid, and would break a restore in progress.
 */
export class SchemaRecovery {
  /** In creation order, since routines depend on tables. */
  private readonly features = new Map<string, SchemaCheck>();
  private readonly delayMs: number;
  /** Set from the first error until the recovery ends. */
  private timer: Timer | undefined;
  /** The number of features in startup, where a missing table is expected. */
  private starting = 0;
  /** Whether the latest recovery has failed, so that an error must not promise another. */
  private hasFailed = false;
  private isClosed = false;

  constructor(
    private readonly session: SqlSession,
    private readonly context: BackendContext,
  ) {
    this.delayMs = Math.min(context.ttlMs ?? MAX_DELAY_MS, MAX_DELAY_MS);
  }

  /** The session's link, with its statements watched. */
  get link(): SqlSession['link'] & RecoveringLink {
    const { link } = this.session;
    const ask: SqlLink['ask'] = (step) =>
      this.starting === 0 && this.features.size > 0 ? this.watch(link.ask(step)) : link.ask(step);
    return { ...link, ask, maintain: (name, check) => this.maintain(name, check) };
  }

  /** Starts a recovery if the statement finds a table or routine missing, and explains that in its error. */
  watch<T>(statement: Promise<T>): Promise<T> {
    return statement.catch(this.onError);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  private async maintain(name: string, check: SchemaCheck): Promise<void> {
    this.starting++;
    try {
      await check(true);
      this.features.set(name, check);
    } finally {
      this.starting--;
    }
  }

  private readonly onError = (error: unknown): never => {
    if (!isMissing(error)) throw error;
    if (!this.timer) this.schedule(this.context.clock.now() + this.delayMs);
    throw this.hasFailed ? error : refusedUntilRecreated(error, this.delayMs);
  };

  private schedule(createAtMs: number): void {
    if (this.isClosed) return;
    this.timer = this.context.clock.setTimer(() => void this.recover(createAtMs), POLL_MS, true);
  }

  /** Never rejects. After a failure, the next statement that finds something missing starts over. */
  private async recover(createAtMs: number): Promise<void> {
    const { context, session } = this;
    try {
      if (!(await this.isComplete())) {
        if (context.clock.now() < createAtMs || this.isClosed) return this.schedule(createAtMs);
        await this.check(true);
        this.report(recreatedWhileRunning(session.address));
      }
      // Also when another process or a restore brought them back.
      context.revalidate();
      this.hasFailed = false;
    } catch (error) {
      this.hasFailed = true;
      const message = `Could not recreate the missing tables or routines in the database at ${session.address} (${messageOf(error)}). Run the migration.`;
      this.report(new BackendError(message, 'denied', { code: 'SQL_TABLES_MISSING' }));
    }
    this.timer = undefined;
  }

  private async isComplete(): Promise<boolean> {
    try {
      await this.check(false);
      return true;
    } catch (error) {
      if (isMissing(error)) return false;
      throw error;
    }
  }

  private async check(create: boolean): Promise<void> {
    await this.session.checkSchema(create);
    for (const check of this.features.values()) if (!this.isClosed) await check(create);
  }

  private report(error: BackendError): void {
    if (!this.isClosed) this.context.report(error);
  }
}
