import { listOf, type Bind, type SignalSqlExecutor } from './signal-sql-executor.js';

type Outcome = 'mine' | 'gone' | 'nobody';

interface Pending {
  readonly id: string;
  readonly claimant: string;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** Decides which subscriber gets each unicast signal. Claims that arrive during a request share the next one. */
export class UnicastClaimBatcher {
  private pending: Pending[] = [];
  private isBusy = false;

  /** @param box the mailbox that maps signal IDs to their claimant, or to '' while unclaimed */
  constructor(
    private readonly executor: SignalSqlExecutor,
    readonly box: string,
  ) {}

  take(id: string, claimant: string): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.pending.push({ id, claimant, resolve, reject });
      if (!this.isBusy) void this.serve();
    });
  }

  private async serve(): Promise<void> {
    this.isBusy = true;
    while (this.pending.length > 0) {
      const [first] = this.pending;
      const isNext = ({ claimant }: Pending): boolean => claimant === first?.claimant;
      const batch = this.pending.filter(isNext).slice(0, 100);
      this.pending = this.pending.filter((one) => !batch.includes(one));
      try {
        const takers = await this.claimAll(
          batch.map(({ id }) => id),
          first?.claimant ?? '',
        );
        for (const { id, claimant, resolve } of batch) {
          const known = takers.get(id);
          resolve(known === undefined ? 'nobody' : known === claimant ? 'mine' : 'gone');
        }
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.isBusy = false;
  }

  /** @returns the winning claimant by signal ID */
  private async claimAll(ids: readonly string[], claimant: string): Promise<ReadonlyMap<string, string>> {
    const { executor, box } = this;
    const { mail } = executor.tables;
    const what = 'claim a signal';
    const areThese = (bind: Bind): string =>
      `box = ${bind(box)} AND id IN ${listOf(ids, bind)} AND expires > ${executor.now}`;
    // A consistent lock order prevents deadlocks. MySQL locks in index order anyway.
    const areFree = (bind: Bind): string =>
      executor.isPostgres
        ? `box = ${bind(box)} AND id IN (SELECT id FROM ${mail} WHERE content = '' AND ${areThese(bind)} ORDER BY id FOR UPDATE)`
        : `content = '' AND ${areThese(bind)}`;
    await executor.query(
      what,
      (bind) => `UPDATE ${mail} SET content = ${bind(claimant)} WHERE ${areFree(bind)}`,
    );
    const rows = await executor.query(
      what,
      (bind) => `SELECT CONCAT(id, ' ', content) FROM ${mail} WHERE ${areThese(bind)}`,
    );
    return new Map(rows.map((row) => row.split(' ') as [string, string]));
  }
}
