import { Batcher, type CallerTimeout } from '../../../common/async/batcher.js';
import type { Bind } from '../../../storage/sql/statements.js';
import { listOf, type SignalSqlExecutor } from './signal-sql-executor.js';

const MAX_BATCH_SIZE = 100;

type Outcome = 'mine' | 'gone' | 'nobody';

interface Pending {
  readonly id: string;
  readonly claimant: string;
}

/** Decides which subscriber gets each unicast signal. Claims that arrive during a request share the next one. */
export class UnicastClaimBatcher {
  private readonly batcher: Batcher<Pending, Outcome>;

  /** @param box the mailbox that maps signal IDs to their claimant, or to '' while unclaimed */
  constructor(
    private readonly db: SignalSqlExecutor,
    readonly box: string,
    timeout: CallerTimeout,
  ) {
    this.batcher = new Batcher({
      send: (batch) => this.send(batch),
      batchSize: () => MAX_BATCH_SIZE,
      timeout,
    });
  }

  take(id: string, claimant: string): Promise<Outcome> {
    return this.batcher.add({ id, claimant });
  }

  /** Sends one update per claimant, in order. A failure affects only that claimant. */
  private async send(batch: readonly Pending[]): Promise<Promise<Outcome>[]> {
    const updates = new Map<string, Promise<ReadonlyMap<string, string>>>();
    for (const claimant of new Set(batch.map((claim) => claim.claimant))) {
      const ids = batch.filter((claim) => claim.claimant === claimant).map(({ id }) => id);
      const update = this.claimAll(ids, claimant);
      updates.set(claimant, update);
      await Promise.allSettled([update]);
    }
    return batch.map(async ({ id, claimant }) => {
      const winner = (await updates.get(claimant))?.get(id);
      return winner === undefined ? 'nobody' : winner === claimant ? 'mine' : 'gone';
    });
  }

  /** @returns the winning claimant by signal ID */
  private async claimAll(ids: readonly string[], claimant: string): Promise<ReadonlyMap<string, string>> {
    const { db, box } = this;
    const { mail } = db.tables;
    const what = 'claim a signal';
    const areThese = (bind: Bind): string =>
      `box = ${bind(box)} AND id IN ${listOf(ids, bind)} AND expires > ${db.now}`;
    // A consistent lock order prevents deadlocks. MySQL locks in index order anyway.
    const areFree = {
      postgres: (bind: Bind) =>
        `box = ${bind(box)} AND id IN (SELECT id FROM ${mail} WHERE content = '' AND ${areThese(bind)} ORDER BY id FOR UPDATE)`,
      mysql: (bind: Bind) => `content = '' AND ${areThese(bind)}`,
    }[db.sql.kind];
    await db.query(what, (bind) => `UPDATE ${mail} SET content = ${bind(claimant)} WHERE ${areFree(bind)}`);
    const rows = await db.query(
      what,
      (bind) => `SELECT CONCAT(id, ' ', content) FROM ${mail} WHERE ${areThese(bind)}`,
    );
    return new Map(rows.map((row) => row.split(' ') as [string, string]));
  }
}
