/** Deletes the rows of queues that have fallen out of use. */
import { DIALECTS } from '../../../storage/sql/dialect.js';
import { queueNames, type QueueNames } from '../../../storage/sql/schema/queues/definitions.js';
import { expand } from '../../../storage/sql/schema/queues/template.js';
import type { SqlLink } from '../../../spi/server-link.js';
import { ABANDONED_MS, UNUSED_MS } from '../../queue-store.js';
import { select } from './select.js';

const WHAT = 'delete unused queues';
const MAX_QUEUES = 500;
const MAX_DEAD_LETTER_QUEUES = 10;
/** Each round deletes up to 100 dead letters per queue. */
const MAX_ROUNDS = 10;

/** Covers all prefixes, because a prefix can fall out of use too. Waiting messages and paused queues stay. */
export class UnusedQueues {
  private readonly names: QueueNames;

  /** @param expire deletes a batch of expired letters from a dead-letter queue, whose name includes the prefix */
  constructor(
    private readonly link: SqlLink,
    private readonly expire: (what: string, deadLetterQueue: string) => Promise<unknown>,
  ) {
    this.names = queueNames(link);
  }

  /** Does a bounded amount of work. */
  async sweep(): Promise<void> {
    await this.expireDeadLetters();
    await this.deleteEmptyQueues();
  }

  /** Any use of a queue deletes its expired dead letters, so those that are long overdue belong to an unused one. */
  private async expireDeadLetters(): Promise<void> {
    const text = `SELECT CONCAT(q.name, ' ', {{length_of(q)}}) FROM {{queues}} AS q JOIN {{notes}} AS n ON n.name = CONCAT(q.name, ' r')
      WHERE q.name LIKE '%:dead' AND {{length_of(q)}} > 0
        AND LEAST(q.usual_from, {{due_of(q)}}) < {{now}} - n.mark - ${ABANDONED_MS * 1_000} LIMIT ${MAX_DEAD_LETTER_QUEUES}`;
    for (let round = 0, previous = ''; round < MAX_ROUNDS; round++) {
      const found = await this.run(text);
      if (found.join() === previous) return;
      previous = found.join();
      for (const row of found) await this.expire(WHAT, row.slice(0, row.lastIndexOf(' ')));
    }
  }

  /**
   * A new row starts at the current time, so fencing tokens keep increasing. A dead-letter queue goes one sweep before its
   * source, which keeps it listed and prevents a deadlock with an operation that locks both.
   */
  private async deleteEmptyQueues(): Promise<void> {
    const cutoff = `{{now}} - ${UNUSED_MS * 1_000}`;
    // `ears` is empty, or starts with the poll time of its oldest entry, which a waiting consumer would have dropped.
    const isUnused = `high + usual + low + later + flying + behind + paused = 0 AND last < ${cutoff}
      AND LEFT(ears, 16) < ${DIALECTS[this.link.kind].asText(`(${cutoff})`)}`;
    const queues = await this.run(`SELECT name FROM {{queues}} AS q WHERE ${isUnused}
      AND NOT EXISTS (SELECT 1 FROM {{queues}} AS d WHERE d.name = CONCAT(q.name, ':dead')) LIMIT ${MAX_QUEUES}`);
    if (queues.length === 0) return;
    const isListed = `name IN (${queues.map(() => '?').join(', ')})`;
    // If the queue is used again meanwhile, its next receive records the retention again.
    const notes = queues.flatMap((queue) => [`${queue} r`, `${queue} g`]);
    await this.run(`DELETE FROM {{notes}} WHERE name IN (${notes.map(() => '?').join(', ')})`, notes);
    await this.run(`DELETE FROM {{queues}} WHERE ${isListed} AND ${isUnused}`, queues);
  }

  private run(template: string, values: readonly string[] = []): Promise<readonly string[]> {
    return select(this.link, WHAT, { text: expand(template, this.link.kind, this.names), values });
  }
}
