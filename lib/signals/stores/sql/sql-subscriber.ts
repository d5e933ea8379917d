import type { Bind } from '../../../sql/statements.js';
import type { Clock } from '../../../common/clock.js';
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
    private readonly executor: SignalSqlExecutor,
    private readonly prefix: string,
    private readonly address: Address,
    private readonly clock: Clock,
  ) {}

  /** @returns false if the subscriber had to be registered anew */
  async renew(listener: string, leaseMs: number): Promise<boolean> {
    const { executor, clock } = this;
    const { ears } = executor.tables;
    const nowMs = clock.now();
    const untilMs = `${executor.now} + ${Math.ceil(leaseMs)}`;
    const isRegistered = this.id !== '' && !this.isLeaving;
    if (isRegistered && nowMs - this.renewedAtMs < leaseMs / 4) return true;
    const renew = `UPDATE ${ears} SET expires = ${untilMs} WHERE expires > ${executor.now} AND ear = `;
    const isKnown =
      isRegistered && (await executor.change('wait for signals', (bind) => renew + bind(this.id)));
    if (!isKnown) {
      this.isLeaving = false;
      this.id = `${this.prefix}:${listener}.${++this.generation}`;
      const address = `${this.address.channel}|${this.address.channel && this.address.mark}`;
      const row = (bind: Bind): string =>
        `${ears} (ear, address, expires) VALUES (${bind(this.id)}, ${bind(address)}, ${untilMs})`;
      await executor.insertIgnore('wait for signals', row);
    }
    this.renewedAtMs = nowMs;
    return isKnown;
  }

  async leave(): Promise<void> {
    if (this.id === '') return;
    this.isLeaving = true;
    await this.executor.removeSubscribers('unsubscribe from signals', [this.id]);
    this.id = '';
  }

  /** @returns the names that were already subscribed */
  async subscribe(names: readonly string[]): Promise<ReadonlySet<string>> {
    const { executor, id } = this;
    const { waits } = executor.tables;
    const known = new Set<string>();
    for (const chunk of slicesOf(names)) {
      const keys = new Map(chunk.map((name) => [waitKey(this.prefix, name), name]));
      const list = [...keys.keys()];
      const select = `SELECT name FROM ${waits} WHERE ear = `;
      const found = await executor.query(
        'wait for signals',
        (bind) => `${select}${bind(id)} AND name IN ${listOf(list, bind)}`,
      );
      for (const key of found) known.add(keys.get(key) ?? '');
      const missing = list.filter((key) => !found.includes(key));
      if (missing.length === 0) continue;
      await executor.insertIgnore('wait for signals', (bind) => {
        const rows = missing.map((key) => `(${bind(key)}, ${bind(id)})`);
        return `${waits} (name, ear) VALUES ${rows.join(', ')}`;
      });
    }
    return known;
  }

  async unsubscribe(names: readonly string[]): Promise<void> {
    for (const chunk of slicesOf(names)) {
      const keys = chunk.map((name) => waitKey(this.prefix, name));
      const deletion = `DELETE FROM ${this.executor.tables.waits} WHERE ear = `;
      await this.executor.query(
        'unsubscribe from signals',
        (bind) => `${deletion}${bind(this.id)} AND name IN ${listOf(keys, bind)}`,
      );
    }
  }

  /** Returns the unacknowledged signals. */
  async inbox(): Promise<readonly string[]> {
    const { executor } = this;
    if (this.id === '') return [];
    const select = `SELECT content FROM ${executor.tables.mail} WHERE box = `;
    return (await executor.query('poll for signals', (bind) => select + bind(this.id))).map(decodeContent);
  }

  /** Returns the retained signals for each name or pattern, newest first. */
  async retained(lookups: SyncRequest['added']): Promise<ReadonlyMap<string, readonly string[]>> {
    const { executor, prefix } = this;
    const kept = new Map<string, readonly string[]>();
    const wanted = lookups.filter(({ maxRetained }) => maxRetained > 0);
    const what = 'poll for signals';
    const isKept = (bind: Bind): string =>
      `FROM ${executor.tables.mail} WHERE expires > ${executor.now} AND box = ${bind(retainedBox(prefix))}`;
    const single = wanted.filter(({ name }) => !name.includes('*'));
    for (const chunk of slicesOf(single)) {
      const names = new Map(chunk.map(({ name }) => [escapeName(name), name]));
      const ids = [...names.keys()];
      const rows = await executor.query(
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
      const dots = `LENGTH(id) - LENGTH(REPLACE(id, '.', '')) = ${parts.length - 1}`;
      const rows = await executor.query(
        what,
        (bind) =>
          `SELECT content ${isKept(bind)} AND id LIKE ${bind(like)} AND ${dots} ORDER BY expires DESC LIMIT ${maxRetained}`,
      );
      kept.set(name, rows.map(decodeContent));
    }
    return kept;
  }

  /** Sends the acknowledgements, then deletes the signals from the inbox. */
  async acknowledge(listener: string, acks: SyncRequest['acks']): Promise<void> {
    const { executor } = this;
    const { mail } = executor.tables;
    const what = 'acknowledge signals';
    for (const chunk of slicesOf(acks)) {
      const notified = chunk.filter(({ to }) => to.channel !== '');
      const polling = chunk.filter(({ to }) => to.channel === '');
      if (notified.length > 0)
        await executor.query(what, (bind) => {
          const rows = notified.map(({ to, text }) => `(${bind(to.channel)}, ${bind(to.mark + text)})`);
          return `SELECT CASE WHEN pg_notify(channel, message) IS NULL THEN '' ELSE '' END
            FROM (VALUES ${rows.join(', ')}) AS told (channel, message)`;
        });
      if (polling.length > 0)
        await executor.insertIgnore(what, (bind) => {
          const rows = polling.map(
            ({ id, to, text }) =>
              `(${bind(to.mark)}, ${bind(`${id}.${listener}`)}, ${bind(text)}, ${executor.now}, ${executor.now} + ${ACK_TTL_MS})`,
          );
          return `${mail} (box, id, content, sent, expires) VALUES ${rows.join(', ')}`;
        });
      const ids = chunk.map(({ id }) => id);
      const deletion = `DELETE FROM ${mail} WHERE box = `;
      await executor.query(what, (bind) => `${deletion}${bind(this.id)} AND id IN ${listOf(ids, bind)}`);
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
