import type { Address } from '../../letter.js';
import { MOST_OWED_BYTES, TAKEN_MS, type Posting } from '../../signal-server.js';
import { keptBox, waitKey } from './ear.js';
import { GRACE_MS, listOf, type At, type Mailroom } from './mailroom.js';
import { plain, sealed } from './sealed.js';
import { Takings } from './takings.js';

/** PostgreSQL carries messages of less than 8,000 bytes; for a longer letter it is told that there is one. */
const LONGEST_MESSAGE = 7_900;
/** A listener has it in seconds, or is forgotten with all that is its own; this is for what nobody clears away. */
const LETTER_MS = 2 * 86_400_000;

/** What senders do. */
export class PostOffice {
  private readonly takings: Takings;

  constructor(
    private readonly room: Mailroom,
    private readonly prefix: string,
    private readonly address: Address,
  ) {
    this.takings = new Takings(room, `${prefix}:one`);
  }

  async post({ id, names, letter, isForOne, rememberMs, patienceMs }: Posting): Promise<readonly string[]> {
    const content = sealed(letter);
    if (rememberMs > 0) await this.remember(names[0] ?? '', content, rememberMs);
    const { isFull, isAsleep, ears } = await this.whoWaits(names, patienceMs);
    if (isFull.size > 0) await this.room.forget('remove unresponsive subscribers', [...isFull]);
    const reached = ears.filter((ear) => !isFull.has(ear));
    if (reached.length === 0) return [];
    await this.deliver(id, content, reached, isForOne);
    // a signal for one is worth waiting for whoever may come back
    const awaited = reached.filter((ear) => isForOne || !isAsleep.has(ear));
    return awaited.map((ear) => ear.slice(ear.indexOf(':') + 1, ear.lastIndexOf('.')));
  }

  take(id: string, taker: string): Promise<'mine' | 'gone' | 'nobody'> {
    return this.takings.take(id, taker);
  }

  /** The answers that came since the last time, where nobody can tell them. */
  async collect(): Promise<readonly string[]> {
    const { room, address } = this;
    const { mail } = room.tables;
    const what = 'read signal acknowledgements';
    const rows = await room.ask(
      what,
      (at) => `SELECT CONCAT(id, ' ', content) FROM ${mail} WHERE box = ${at(address.mark)} LIMIT 1000`,
    );
    if (rows.length === 0) return [];
    const ids = rows.map((row) => row.slice(0, row.indexOf(' ')));
    const deletion = `DELETE FROM ${mail} WHERE box = `;
    // those that stay come again, which does no harm
    await room
      .ask(what, (at) => `${deletion}${at(address.mark)} AND id IN ${listOf(ids, at)}`)
      .catch(() => undefined);
    return rows.map((row) => row.slice(row.indexOf(' ') + 1));
  }

  private async whoWaits(names: readonly string[], patienceMs: number) {
    const { room, prefix } = this;
    const { ears, waits, mail } = room.tables;
    const keys = names.map((name) => waitKey(prefix, name));
    const rows = await room.ask(
      'send a signal',
      (
        at,
      ) => `SELECT CONCAT(ears.ear, ' ', COALESCE(SUM(OCTET_LENGTH(owed.content)), 0), ' ', ${room.now} - COALESCE(MIN(owed.sent), ${room.now}))
        FROM ${ears} AS ears LEFT JOIN ${mail} AS owed ON owed.box = ears.ear
        WHERE ears.expires > ${room.now} - ${GRACE_MS} AND ears.ear IN (SELECT ear FROM ${waits} WHERE name IN ${listOf(keys, at)})
        GROUP BY ears.ear`,
    );
    const found = rows.map((row) => row.split(' '));
    const of = (isSo: (bytes: number, ageMs: number) => boolean): Set<string> =>
      new Set(
        found.filter(([, bytes, ageMs]) => isSo(Number(bytes), Number(ageMs))).map(([ear = '']) => ear),
      );
    return {
      ears: found.map(([ear = '']) => ear),
      isFull: of((bytes) => bytes > MOST_OWED_BYTES),
      isAsleep: of((_, ageMs) => ageMs > patienceMs),
    };
  }

  /** Into their boxes, and as a message to those who can be told. */
  private async deliver(
    id: string,
    content: string,
    ears: readonly string[],
    isForOne: boolean,
  ): Promise<void> {
    const { room, takings } = this;
    const { tables, now } = room;
    const untaken = (at: At): string =>
      isForOne ? `SELECT ${at(takings.box)}, ${at(id)}, '', ${now}, ${now} + ${TAKEN_MS} UNION ALL ` : '';
    // nobody would clear away a letter to an ear that is just leaving; MySQL holds the rows by itself
    const held = room.isPostgres ? ' FOR KEY SHARE SKIP LOCKED' : '';
    const putting = (at: At): string => `${tables.mail} (box, id, content, sent, expires) ${untaken(at)}
      SELECT ear, ${at(id)}, ${at(content)}, ${now}, ${now} + ${LETTER_MS}
      FROM (SELECT ear FROM ${tables.ears} WHERE ear IN ${listOf(ears, at)}${held}) AS staying`;
    const what = 'send a signal';
    if (!room.isPostgres) return room.add(what, putting);
    const message = content.length > LONGEST_MESSAGE ? '' : content;
    await room.ask(
      what,
      (at) => `WITH put AS (INSERT INTO ${putting(at)} ON CONFLICT DO NOTHING)
        SELECT CASE WHEN pg_notify(split_part(address, '|', 1), split_part(address, '|', 2) || ${at(message)}) IS NULL THEN '' ELSE '' END
        FROM ${tables.ears} WHERE address <> '|' AND ear IN ${listOf(ears, at)}`,
    );
  }

  private async remember(name: string, content: string, forMs: number): Promise<void> {
    const { tables, now, isPostgres } = this.room;
    const values = ['content', 'sent', 'expires'].map(
      (column) => `${column} = ${isPostgres ? `EXCLUDED.${column}` : `VALUES(${column})`}`,
    );
    const unless = isPostgres ? 'ON CONFLICT (box, id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE';
    await this.room.ask(
      'retain a signal',
      (at) => `INSERT INTO ${tables.mail} (box, id, content, sent, expires)
        VALUES (${at(keptBox(this.prefix))}, ${at(plain(name))}, ${at(content)}, ${now}, ${now} + ${Math.ceil(forMs)})
        ${unless} ${values.join(', ')}`,
    );
  }
}
