/** Writes signals to the subscribers' inboxes and collects their acknowledgements. */
import type { CallerTimeout } from '../../../common/async/batcher.js';
import { notificationTo } from '../../../storage/sql/notifications.js';
import type { Bind } from '../../../storage/sql/statements.js';
import { requestExpired, rowInTime } from '../../../storage/deadlines/deadline.js';
import type { Address } from '../../signal-envelope.js';
import { MAX_UNACKED_BYTES, CLAIM_TTL_MS, type PublishRequest } from '../../signal-store.js';
import { retainedBox, waitKey } from './sql-subscriber.js';
import { GRACE_MS, listOf, type SignalSqlExecutor } from './signal-sql-executor.js';
import { escapeName, encodeContent } from './encoding.js';
import { UnicastClaimBatcher } from './unicast-claim-batcher.js';

/** NOTIFY payloads must be under 8,000 bytes. A longer signal is announced by an empty notification. */
const MAX_NOTIFY_LENGTH = 7_900;
/** Only matters for orphaned rows: a signal is normally acknowledged in seconds, or deleted with its subscriber. */
const MESSAGE_TTL_MS = 2 * 86_400_000;
const COLUMNS = '(box, id, content, sent, expires)';

export class SqlPublisher {
  readonly claims: UnicastClaimBatcher;

  constructor(
    private readonly db: SignalSqlExecutor,
    private readonly prefix: string,
    private readonly address: Address,
    timeout: CallerTimeout,
  ) {
    this.claims = new UnicastClaimBatcher(db, `${prefix}:one`, timeout);
  }

  async publish(request: PublishRequest): Promise<readonly string[]> {
    const { id, names, envelope, isUnicast, isResend, retainMs, ackTimeoutMs } = request;
    const content = encodeContent(envelope);
    if (retainMs > 0) await this.retain(request, content);
    const subscribers = await this.findSubscribers(names);
    const full = subscribers.filter(({ isFull }) => isFull).map(({ box }) => box);
    if (full.length > 0) await this.db.removeSubscribers('remove unresponsive subscribers', full);
    const reached = subscribers.filter(({ isFull }) => !isFull);
    if (reached.length === 0) {
      if (isUnicast && isResend)
        await this.db.insertIgnore(
          'send a signal',
          (bind) => `${this.db.tables.mail} ${COLUMNS} VALUES (${this.unclaimedRow(id, bind)})`,
        );
      return [];
    }
    const boxes = reached.map(({ box }) => box);
    await this.deliver(id, content, boxes, isUnicast);
    // A unicast signal also waits for stalled subscribers, which may recover.
    const awaited = reached.filter(({ lagMs }) => isUnicast || lagMs <= ackTimeoutMs);
    return awaited.map(({ box }) => box.slice(box.indexOf(':') + 1, box.lastIndexOf('.')));
  }

  /** Polls for new acknowledgements when notifications are unavailable. */
  async collect(): Promise<readonly string[]> {
    const { db, address } = this;
    const { mail } = db.tables;
    const what = 'read signal acknowledgements';
    const rows = await db.query(
      what,
      (bind) => `SELECT CONCAT(id, ' ', content) FROM ${mail} WHERE box = ${bind(address.mark)} LIMIT 1000`,
    );
    if (rows.length === 0) return [];
    const ids = rows.map((row) => row.slice(0, row.indexOf(' ')));
    const deletion = `DELETE FROM ${mail} WHERE box = `;
    // If this fails they are read again, which is harmless.
    await db
      .query(what, (bind) => `${deletion}${bind(address.mark)} AND id IN ${listOf(ids, bind)}`)
      .catch(() => undefined);
    return rows.map((row) => row.slice(row.indexOf(' ') + 1));
  }

  private async findSubscribers(names: readonly string[]) {
    const { db, prefix } = this;
    const { ears, waits, mail } = db.tables;
    const keys = names.map((name) => waitKey(prefix, name));
    // Subqueries, because a planner without statistics would join by reading whole tables.
    const owed = `SELECT CONCAT(COALESCE(SUM(OCTET_LENGTH(content)), 0), ' ', ${db.now} - COALESCE(MIN(sent), ${db.now}))
      FROM ${mail} WHERE box = ears.ear`;
    const rows = await db.query('send a signal', (bind) => {
      const subscribed = `SELECT ear FROM ${waits} WHERE name IN ${listOf(keys, bind)}`;
      return `SELECT CONCAT(ears.ear, ' ', (${owed})) FROM ${ears} AS ears
        WHERE ears.expires > ${db.now} - ${GRACE_MS} AND ${db.sql.isIn('ears.ear', subscribed)}`;
    });
    return rows.map((row) => {
      const [box = '', bytes, lagMs] = row.split(' ');
      return { box, isFull: Number(bytes) > MAX_UNACKED_BYTES, lagMs: Number(lagMs) };
    });
  }

  /** Inserts the signal into each inbox, and notifies the subscribers that have a channel. */
  private async deliver(
    id: string,
    content: string,
    boxes: readonly string[],
    isUnicast: boolean,
  ): Promise<void> {
    const { db } = this;
    const { tables, now } = db;
    const unclaimed = (bind: Bind): string =>
      isUnicast ? `SELECT ${this.unclaimedRow(id, bind)} UNION ALL ` : '';
    // Avoids orphaned rows for a subscriber that is being removed.
    const held = { postgres: ' FOR KEY SHARE SKIP LOCKED', mysql: ' LOCK IN SHARE MODE' }[db.sql.kind];
    const rows = (bind: Bind): string => `${tables.mail} ${COLUMNS} ${unclaimed(bind)}
      SELECT ear, ${bind(id)}, ${bind(content)}, ${now}, ${now} + ${MESSAGE_TTL_MS}
      FROM (SELECT ear FROM ${tables.ears} WHERE ear IN ${listOf(boxes, bind)}${held}) AS staying`;
    const what = 'send a signal';
    switch (db.sql.kind) {
      case 'mysql':
        return db.insertIgnore(what, rows);
      case 'postgres': {
        const message = content.length > MAX_NOTIFY_LENGTH ? '' : content;
        const addresses = await db.query(
          what,
          (bind) => `WITH put AS (${db.sql.insertIgnore(rows(bind))})
        SELECT address FROM ${tables.ears} WHERE ear IN ${listOf(boxes, bind)}`,
        );
        return db.notify(addresses.map((address) => notificationTo(address, message)));
      }
    }
  }

  /** The values of the row that makes a unicast claimable. */
  private unclaimedRow(id: string, bind: Bind): string {
    const { now } = this.db;
    return `${bind(this.claims.box)}, ${bind(id)}, '', ${now}, ${now} + ${CLAIM_TTL_MS}`;
  }

  private async retain({ names, retainMs, notAfterMs }: PublishRequest, content: string): Promise<void> {
    const { tables, now, sql } = this.db;
    const values = ['content', 'sent', 'expires'].map((column) => `${column} = ${sql.inserted(column)}`);
    const isRetained = await this.db.change('retain a signal', (bind) => {
      const key = `${bind(retainedBox(this.prefix))}, ${bind(escapeName(names[0] ?? ''))}`;
      const row = `${key}, ${bind(content)}, ${now}, ${now} + ${Math.ceil(retainMs)}`;
      return `INSERT INTO ${tables.mail} ${COLUMNS} ${rowInTime(sql, row, notAfterMs)}
        ${sql.upsert('box, id')} ${values.join(', ')}`;
    });
    if (!isRetained) throw requestExpired();
  }
}
