import type { Clock } from '../../../common/clock.js';
import type { Address } from '../../letter.js';
import type { Visit } from '../../signal-server.js';
import { listOf, slicesOf, type At, type Mailroom } from './mailroom.js';
import { plain, unsealed } from './sealed.js';

const ANSWER_MS = 60_000;

/** A listener as the tables know it. One that was forgotten, or has left, comes back as another: no late step can touch it. */
export class Ear {
  private id = '';
  private lives = 0;
  private isLeaving = false;
  private renewedAtMs = -Infinity;

  constructor(
    private readonly room: Mailroom,
    private readonly prefix: string,
    private readonly address: Address,
    private readonly clock: Clock,
  ) {}

  /** @returns false when the server does not know it, or no longer */
  async stay(listener: string, leaseMs: number): Promise<boolean> {
    const { room, clock } = this;
    const { ears } = room.tables;
    const nowMs = clock.now();
    const untilMs = `${room.now} + ${Math.ceil(leaseMs)}`;
    const isThere = this.id !== '' && !this.isLeaving;
    if (isThere && nowMs - this.renewedAtMs < leaseMs / 4) return true;
    const renew = `UPDATE ${ears} SET expires = ${untilMs} WHERE expires > ${room.now} AND ear = `;
    const isKnown = isThere && (await room.change('wait for signals', (at) => renew + at(this.id)));
    if (!isKnown) {
      this.isLeaving = false;
      this.id = `${this.prefix}:${listener}.${++this.lives}`;
      const address = `${this.address.channel}|${this.address.channel && this.address.mark}`;
      const row = (at: At): string =>
        `${ears} (ear, address, expires) VALUES (${at(this.id)}, ${at(address)}, ${untilMs})`;
      await room.add('wait for signals', row);
    }
    this.renewedAtMs = nowMs;
    return isKnown;
  }

  async leave(): Promise<void> {
    if (this.id === '') return;
    this.isLeaving = true;
    await this.room.forget('unsubscribe from signals', [this.id]);
    this.id = '';
  }

  /** @returns what it had waited for already */
  async begin(names: readonly string[]): Promise<ReadonlySet<string>> {
    const { room, id } = this;
    const { waits } = room.tables;
    const known = new Set<string>();
    for (const some of slicesOf(names)) {
      const keys = new Map(some.map((name) => [waitKey(this.prefix, name), name]));
      const list = [...keys.keys()];
      const look = `SELECT name FROM ${waits} WHERE ear = `;
      const found = await room.ask(
        'wait for signals',
        (at) => `${look}${at(id)} AND name IN ${listOf(list, at)}`,
      );
      for (const key of found) known.add(keys.get(key) ?? '');
      const missing = list.filter((key) => !found.includes(key));
      if (missing.length === 0) continue;
      await room.add('wait for signals', (at) => {
        const rows = missing.map((key) => `(${at(key)}, ${at(id)})`);
        return `${waits} (name, ear) VALUES ${rows.join(', ')}`;
      });
    }
    return known;
  }

  async end(names: readonly string[]): Promise<void> {
    for (const some of slicesOf(names)) {
      const keys = some.map((name) => waitKey(this.prefix, name));
      const deletion = `DELETE FROM ${this.room.tables.waits} WHERE ear = `;
      await this.room.ask(
        'unsubscribe from signals',
        (at) => `${deletion}${at(this.id)} AND name IN ${listOf(keys, at)}`,
      );
    }
  }

  /** Those that have no answer yet. */
  async letters(): Promise<readonly string[]> {
    const { room } = this;
    if (this.id === '') return [];
    const look = `SELECT content FROM ${room.tables.mail} WHERE box = `;
    return (await room.ask('poll for signals', (at) => look + at(this.id))).map(unsealed);
  }

  /** What is remembered, the latest first, by the names that it was looked for by. */
  async remembered(looks: Visit['looks']): Promise<ReadonlyMap<string, readonly string[]>> {
    const { room, prefix } = this;
    const kept = new Map<string, readonly string[]>();
    const wanted = looks.filter(({ most }) => most > 0);
    const what = 'poll for signals';
    const isKept = (at: At): string =>
      `FROM ${room.tables.mail} WHERE expires > ${room.now} AND box = ${at(keptBox(prefix))}`;
    const single = wanted.filter(({ name }) => !name.includes('*'));
    for (const some of slicesOf(single)) {
      const names = new Map(some.map(({ name }) => [plain(name), name]));
      const ids = [...names.keys()];
      const rows = await room.ask(
        what,
        (at) => `SELECT CONCAT(id, ' ', content) ${isKept(at)} AND id IN ${listOf(ids, at)}`,
      );
      for (const row of rows) {
        const [id = '', letter = ''] = row.split(' ');
        kept.set(names.get(id) ?? '', [unsealed(letter)]);
      }
    }
    for (const { name, most } of wanted.filter((look) => look.name.includes('*'))) {
      const parts = name.split('.');
      // with as many dots as the pattern has, each % stands for one part
      const like = parts.map((part) => (part === '*' ? '%' : plain(part))).join('.');
      const dots = `LENGTH(id) - LENGTH(REPLACE(id, '.', '')) = ${parts.length - 1}`;
      const rows = await room.ask(
        what,
        (at) =>
          `SELECT content ${isKept(at)} AND id LIKE ${at(like)} AND ${dots} ORDER BY expires DESC LIMIT ${most}`,
      );
      kept.set(name, rows.map(unsealed));
    }
    return kept;
  }

  /** Tells the senders, and is done with their letters then. */
  async answer(listener: string, answers: Visit['answers']): Promise<void> {
    const { room } = this;
    const { mail } = room.tables;
    const what = 'acknowledge signals';
    for (const some of slicesOf(answers)) {
      const told = some.filter(({ to }) => to.channel !== '');
      const asking = some.filter(({ to }) => to.channel === '');
      if (told.length > 0)
        await room.ask(what, (at) => {
          const rows = told.map(({ to, text }) => `(${at(to.channel)}, ${at(to.mark + text)})`);
          return `SELECT CASE WHEN pg_notify(channel, message) IS NULL THEN '' ELSE '' END
            FROM (VALUES ${rows.join(', ')}) AS told (channel, message)`;
        });
      if (asking.length > 0)
        await room.add(what, (at) => {
          const rows = asking.map(
            ({ id, to, text }) =>
              `(${at(to.mark)}, ${at(`${id}.${listener}`)}, ${at(text)}, ${room.now}, ${room.now} + ${ANSWER_MS})`,
          );
          return `${mail} (box, id, content, sent, expires) VALUES ${rows.join(', ')}`;
        });
      const ids = some.map(({ id }) => id);
      const deletion = `DELETE FROM ${mail} WHERE box = `;
      await room.ask(what, (at) => `${deletion}${at(this.id)} AND id IN ${listOf(ids, at)}`);
    }
  }
}

/** Of a name or pattern that somebody waits for. */
export function waitKey(prefix: string, name: string): string {
  return `${prefix}:${plain(name)}`;
}

export function keptBox(prefix: string): string {
  return `${prefix}:kept`;
}
