import { listOf, type At, type Mailroom } from './mailroom.js';

type Outcome = 'mine' | 'gone' | 'nobody';

interface Pending {
  readonly id: string;
  readonly taker: string;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** Who has taken signals that are for one alone. What is wanted while a step is under way goes into the next one together. */
export class Takings {
  private pending: Pending[] = [];
  private isBusy = false;

  /** @param box where their ids are, each with its taker, or '' */
  constructor(
    private readonly room: Mailroom,
    readonly box: string,
  ) {}

  take(id: string, taker: string): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.pending.push({ id, taker, resolve, reject });
      if (!this.isBusy) void this.serve();
    });
  }

  private async serve(): Promise<void> {
    this.isBusy = true;
    while (this.pending.length > 0) {
      const [first] = this.pending;
      const isNext = ({ taker }: Pending): boolean => taker === first?.taker;
      const batch = this.pending.filter(isNext).slice(0, 100);
      this.pending = this.pending.filter((one) => !batch.includes(one));
      try {
        const takers = await this.takeAll(
          batch.map(({ id }) => id),
          first?.taker ?? '',
        );
        for (const { id, taker, resolve } of batch) {
          const known = takers.get(id);
          resolve(known === undefined ? 'nobody' : known === taker ? 'mine' : 'gone');
        }
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
    }
    this.isBusy = false;
  }

  /** @returns who has them now */
  private async takeAll(ids: readonly string[], taker: string): Promise<ReadonlyMap<string, string>> {
    const { room, box } = this;
    const { mail } = room.tables;
    const what = 'claim a signal';
    const areThese = (at: At): string =>
      `box = ${at(box)} AND id IN ${listOf(ids, at)} AND expires > ${room.now}`;
    // several who want the same ones lock them in the same order; MySQL goes by the index anyhow
    const areFree = (at: At): string =>
      room.isPostgres
        ? `box = ${at(box)} AND id IN (SELECT id FROM ${mail} WHERE content = '' AND ${areThese(at)} ORDER BY id FOR UPDATE)`
        : `content = '' AND ${areThese(at)}`;
    await room.ask(what, (at) => `UPDATE ${mail} SET content = ${at(taker)} WHERE ${areFree(at)}`);
    const rows = await room.ask(
      what,
      (at) => `SELECT CONCAT(id, ' ', content) FROM ${mail} WHERE ${areThese(at)}`,
    );
    return new Map(rows.map((row) => row.split(' ') as [string, string]));
  }
}
