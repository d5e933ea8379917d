/** Writes changes to the outbox in users' transactions, and has them applied soon after the commit. */
import { errorMessage, LockError } from '../../common/errors/errors.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { SqlStep } from '../../spi/server-link.js';
import { isOnDatabaseOf } from '../../storage/sql/transactions/database-probe.js';
import { connectionOf } from '../../storage/sql/transactions/transaction-clients.js';
import { executorOf, type Executor } from '../../storage/sql/transactions/user-transaction.js';
import { asciiJson, JOB_STORE_KINDS } from '../records/job-log-store.js';
import { outsideOfRuns } from '../run-scope.js';
import type { StoredJobs } from '../stored/index.js';
import type { JobChange } from '../stored/job-change.js';

const CALL = 'the change';
/** The polls for a commit that nothing reports: their interval is a share of the time since the insert. */
const WATCH = { minIntervalMs: 10, share: 0.25, maxMs: 60_000 };

/** A user's open transaction. */
export interface OutboxTarget {
  readonly client: object;
  /** Identifies the database of a tracked transaction, whose end is reported. */
  readonly connection: object | undefined;
  /** False once a tracked transaction has begun to commit or roll back. */
  acceptsStatements(): boolean;
}

/** Its polls only shorten the delay: any read of the stored jobs, in any process, applies what is committed. */
export class OutboxWriter {
  /** Whether a connection or client is on the database of the jobs. */
  private readonly probed = new WeakMap<object, boolean>();
  private readonly loop: PollLoop;
  private watchedSinceMs = -Infinity;

  constructor(
    private readonly context: RuntimeContext,
    private readonly loadJobs: () => Promise<StoredJobs>,
  ) {
    this.loop = new PollLoop({ clock: context.clock, poll: () => this.poll(), inScope: outsideOfRuns });
  }

  /**
   * Runs on the caller's connection, so it is neither batched nor retried and has no deadline of its own.
   *
   * @returns false if the transaction cannot write to the database of the jobs
   * @throws the driver's error if the insert fails
   */
  async insert(target: OutboxTarget, change: JobChange): Promise<boolean> {
    const jobs = await this.loadJobs();
    const isTracked = target.connection !== undefined;
    const outbox = await jobs.client.outbox();
    if (!outbox || (isTracked && !connectionOf(target.client))) return false;
    if (!target.acceptsStatements()) return false;
    const execute = executorOf(target.client, CALL);
    if (!(await this.isOnJobDatabase(target, execute))) return false;
    await jobs.announce();
    await this.context.server.ask(
      'prepare the stored jobs for transactions',
      () => outbox.prepare(),
      'unqueued',
    );
    // a call that was not awaited may get here after the end of its transaction
    if (!target.acceptsStatements()) return false;
    await outbox.insert(execute, change.job, asciiJson(change));
    if (isTracked) return true;
    this.watchedSinceMs = this.context.clock.now();
    this.loop.wakeWithin(WATCH.minIntervalMs);
    return true;
  }

  /**
   * Call when a tracked transaction with an insert may have committed. Waits up to `callTimeout` until the workers are
   * notified, because the process may exit next. Never rejects.
   */
  async onCommit(): Promise<void> {
    const { clock, server } = this.context;
    const applying = outsideOfRuns(() => this.apply());
    await settledWithin(clock, server.settings.callTimeoutMs, applying);
  }

  /** Applies what has been committed, so that a process can exit after its commit. */
  async close(): Promise<void> {
    await (this.loop.isSleeping ? this.loop.wake() : this.loop.settled());
    await this.loop.close();
  }

  private async isOnJobDatabase({ client, connection }: OutboxTarget, execute: Executor): Promise<boolean> {
    const known = this.probed.get(connection ?? client);
    if (known !== undefined) return known;
    const { server } = this.context;
    const link = await server.link('Stored jobs', JOB_STORE_KINDS);
    if (link.kind !== 'postgres' && link.kind !== 'mysql') return false;
    const ask = (step: SqlStep): Promise<readonly string[]> =>
      server.ask(step.what, () => link.ask(step), { lane: 'stored jobs' });
    try {
      const isSame = await isOnDatabaseOf(
        { kind: link.kind, nameOf: (part) => link.nameOf(part), ask },
        execute,
      );
      this.probed.set(connection ?? client, isSame);
      return isSame;
    } catch (error) {
      if (!connection || error instanceof LockError) throw error;
      // its database does not understand the statement, or it has failed and will roll back
      return false;
    }
  }

  /** Logs a failure, and returns whether it succeeded. */
  private async apply(): Promise<boolean> {
    try {
      await (await this.loadJobs()).applyCommitted();
      return true;
    } catch (error) {
      this.context.log.warn(
        `A committed change to a stored job is delayed until the next read: ${errorMessage(error)}`,
        error,
      );
      return false;
    }
  }

  /** Returns the delay until the next poll. */
  private async poll(): Promise<number> {
    if (!(await this.apply())) return Infinity;
    const elapsedMs = this.context.clock.now() - this.watchedSinceMs;
    return elapsedMs > WATCH.maxMs ? Infinity : Math.max(WATCH.minIntervalMs, WATCH.share * elapsedMs);
  }
}
