import type { Bind } from '../../../storage/sql/statements.js';
import type { Clock } from '../../../common/time/clock.js';
import type { Address } from '../../signal-envelope.js';
import type { SyncRequest } from '../../signal-store.js';
import { listOf, slicesOf, type SignalSqlExecutor } from './signal-sql-executor.js';
import { escapeName, decodeContent } from './encoding.js';

const ACK_TTL_MS = 60_000;

/**
 * Maintains a subscriber's registration, subscriptions and inbox in the signal tables. After expiring or leaving, it
 * registers under a new ID, so that delayed statements cannot affect it.
 */
export class SqlSubscriber {
  private id = '';
  private generation = 0;
  private isLeaving = false;
  private renewedAtMs = -Infinity;

  constructor(
    private readonly db: SignalSqlExecutor,
    private readonly prefix: string,
    private readonly address: Address,
    private readonly clock: Clock,
  ) {}

  /** @returns false if the subscriber had to be registered anew */
  async renew(listener: string, leaseMs: number): Promise<boolean> {
    const { db, clock } = this;
    const { ears } = db.tables;
    const nowMs = clock.now();
    const untilMs = `${db.now} + ${Math.ceil(leaseMs)}`;
    const isRegistered = this.id !== '' && !this.isLeaving;
    if (isRegistered && nowMs - this.renewedAtMs < leaseMs / 4) return true;
    const renew = `UPDATE ${ears} SET expires = ${untilMs} WHERE expires > ${db.now} AND ear = `;
    const isKnown = isRegistered && (await db.change('wait for signals', (bind) => renew + bind(this.id)));
    if (!isKnown) {
      this.isLeaving = false;
      // The insert may fail.
      this.renewedAtMs = -Infinity;
      this.id = `${this.prefix}:${listener}.${++this.generation}`;
      const address = `${this.address.channel}|${this.address.channel && this.address.mark}`;
      const row = (bind: Bind): string =>
        `${ears} (ear, address, expires) VALUES (${bind(this.id)}, ${bind(address)}, ${untilMs})`;
      await db.insertIgnore('wait for signals', row);
    }
    this.renewedAtMs = nowMs;
    return isKnown;
  }

  async leave(): Promise<void> {
    if (this.id === '') return;
    this.isLeaving = true;
    await this.db.removeSubscribers('unsubscribe from signals', [this.id]);
    this.id = '';
  }

  /** @returns the names that were already subscribed */
  async subscribe(names: readonly string[]): Promise<ReadonlySet<string>> {
    const { db, id } = this;
    const { waits } = db.tables;
    const known = new Set<string>();
    for (const chunk of slicesOf(names)) {
      const keys = new Map(chunk.map((name) => [waitKey(this.prefix, name), name]));
      const list = [...keys.keys()];
      const select = `SELECT name FROM ${waits} WHERE ear = `;
      const found = await db.query(
        'wait for signals',
        (bind) => `${select}${bind(id)} AND name IN ${listOf(list, bind)}`,
      );
      for (const key of found) known.add(keys.get(key) ?? '');
      const missing = list.filter((key) => !found.includes(key));
      if (missing.length === 0) continue;
      await db.insertIgnore('wait for signals', (bind) => {
        const rows = missing.map((key) => `(${bind(key)}, ${bind(id)})`);
        return `${waits} (name, ear) VALUES ${rows.join(', ')}`;
      });
    }
    return known;
  }

  async unsubscribe(names: readonly string[]): Promise<void> {
    for (const chunk of slicesOf(names)) {
      const keys = chunk.map((name) => waitKey(this.prefix, name));
      const deletion = `DELETE FROM ${this.db.tables.waits} WHERE ear = `;
      await this.db.query(
        'unsubscribe from signals',
        (bind) => `${deletion}${bind(this.id)} AND name IN ${listOf(keys, bind)}`,
      );
    }
  }

  /** Returns the unacknowledged signals. */
  async inbox(): Promise<readonly string[]> {
    const { db } = this;
    if (this.id === '') return [];
    const select = `SELECT content FROM ${db.tables.mail} WHERE box = `;
    return (await db.query('poll for signals', (bind) => select + bind(this.id))).map(decodeContent);
  }

  /** Returns the retained signals for each name or pattern, newest first. */
  async retained(lookups: SyncRequest['added']): Promise<ReadonlyMap<string, readonly string[]>> {
    const { db, prefix } = this;
    const kept = new Map<string, readonly string[]>();
    const wanted = lookups.filter(({ maxRetained }) => maxRetained > 0);
    const what = 'poll for signals';
    const isKept = (bind: Bind): string =>
      `FROM ${db.tables.mail} WHERE expires > ${db.now} AND box = ${bind(retainedBox(prefix))}`;
    const single = wanted.filter(({ name }) => !name.includes('*'));
    for (const chunk of slicesOf(single)) {
      const names = new Map(chunk.map(({ name }) => [escapeName(name), name]));
      const ids = [...names.keys()];
      const rows = await db.query(
        what,
        (bind) => `SELECT CONCAT(id, ' ', content) ${isKept(bind)} AND id IN ${listOf(ids, bind)}`,
      );
      for (const row of rows) {
        const [id = '', content = ''] = row.split(' ');
        kept.set(names.get(id) ?? '', [decodeContent(content)]);
      }
    }
    for (const { name, maxRetained } of wanted.filter((look) => look.name.includes('*'))) {
      const parts = name.split('.');
      // With the number of dots fixed, each % matches one segment.
      const like = parts.map((part) => (part === '*' ? '%' : escapeName(part))).join('.');
      // A generic plan derives no index range from LIKE.
      const start = parts.slice(0, parts.indexOf('*')).map(escapeName).join('.');
      const inRange = (bind: Bind): string => `id >= ${bind(start)} AND id < ${bind(`${start}\x7f`)}`;
      const dots = `LENGTH(id) - LENGTH(REPLACE(id, '.', '')) = ${parts.length - 1}`;
      const rows = await db.query(
        what,
        (bind) =>
          `SELECT content ${isKept(bind)} AND ${inRange(bind)} AND id LIKE ${bind(like)} AND ${dots} ORDER BY expires DESC LIMIT ${maxRetained}`,
      );
      kept.set(name, rows.map(decodeContent));
    }
    return kept;
  }

  /** Sends the acknowledgements, then deletes the signals from the inbox. */
  async acknowledge(listener: string, acks: SyncRequest['acks']): Promise<void> {
    const { db } = this;
    const { mail } = db.tables;
    const what = 'acknowledge signals';
    for (const chunk of slicesOf(acks)) {
      const notified = chunk.filter(({ to }) => to.channel !== '');
      const polling = chunk.filter(({ to }) => to.channel === '');
      if (notified.length > 0)
        await db.query(what, (bind) => {
          const rows = notified.map(({ to, text }) => `(${bind(to.channel)}, ${bind(to.mark + text)})`);
          return `SELECT CASE WHEN pg_notify(channel, message) IS NULL THEN '' ELSE '' END
            FROM (VALUES ${rows.join(', ')}) AS told (channel, message)`;
        });
      if (polling.length > 0)
        await db.insertIgnore(what, (bind) => {
          const rows = polling.map(
            ({ id, to, text }) =>
              `(${bind(to.mark)}, ${bind(`${id}.${listener}`)}, ${bind(text)}, ${db.now}, ${db.now} + ${ACK_TTL_MS})`,
          );
          return `${mail} (box, id, content, sent, expires) VALUES ${rows.join(', ')}`;
        });
      const ids = chunk.map(({ id }) => id);
      const deletion = `DELETE FROM ${mail} WHERE box = `;
      await db.query(what, (bind) => `${deletion}${bind(this.id)} AND id IN ${listOf(ids, bind)}`);
    }
  }
}

/** The stored key of a subscribed name or pattern. */
export function waitKey(prefix: string, name: string): string {
  return `${prefix}:${escapeName(name)}`;
}

export function retainedBox(prefix: string): string {
  return `${prefix}:kept`;
}
