import type { JobActor } from '../records/job-records.js';

/** The option of the methods that change a job. */
export interface JobTransactionOption {
  /**
   * Makes the change only if this transaction commits: `true` for the tracked transaction around the caller, or the
   * object of a driver or ORM, as for a push. It is atomic for a stored job in the transaction's own PostgreSQL or MySQL
   * database. Otherwise it is written after the commit, and is lost if the process dies in between.
   *
   * `false` makes the change at once, like the default, but without the warning inside a tracked transaction.
   *
   * These rules apply if the transaction uses the database that stores the jobs:
   *
   * - The transaction's connection needs the `INSERT` privilege on the table `interlock_schedule_v1`. On MySQL, the
   *   connection's default database must be the one that holds the backend's tables.
   * - Changes to one job apply in call order. If two transactions that are open at the same time change the same job,
   *   either change may be applied last. When the order matters, hold a lock around each transaction.
   * - If another caller removes the job before you commit, your `pause`, `resume`, `reschedule` or `trigger` has no
   *   effect, and a warning is logged. Your `schedule` creates the job again.
   * - Besides the transaction's connection, a call such as `schedule` needs a second connection from the backend's
   *   pool. If the backend shares your MySQL pool, make the pool larger than the number of transactions that can be
   *   open at once.
   *
   * If the job is stored outside the transaction's database, the transaction's promise resolves after the first
   * attempt to write the job change, even if that attempt fails. A resolved transaction therefore does not prove that
   * the job has changed. During an outage, the process retries the write for ten minutes. If those retries all fail,
   * or if it is unknown whether the transaction committed, the change is dropped and an error is logged.
   */
  readonly transaction?: object | boolean | undefined;
}

/** Options of `remove`, `reschedule`, `pause`, `resume` and `trigger`. */
export interface JobChangeOptions extends JobActor, JobTransactionOption {}
