/** Stores job logs in PostgreSQL or MySQL. */
import { tableText } from '../../../sql/schema/feature-table.js';
import { JOBS } from '../../../sql/schema/job-table.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { SqlLink } from '../../../spi/server-link.js';
import {
  UNLISTED,
  type ExchangeResult,
  type JobLogStore,
  type LogPosition,
  type LogPage,
  type LogAppend,
} from '../../job-log-store.js';

/** What databases say differently. */
interface Dialect {
  /** The server's time in ms as a string. */
  readonly now: string;
  /** Between the values of a new row and the changes of one that is there. */
  readonly upsert: string;
  /** Whether one statement may add and read. */
  readonly returns: boolean;
}

const DIALECTS: Readonly<Record<SqlLink['kind'], Dialect>> = {
  postgres: {
    now: 'floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint::text',
    upsert: 'ON CONFLICT (prefix, name) DO UPDATE SET',
    returns: true,
  },
  mysql: {
    // local time is ambiguous when daylight saving time ends
    now: "CAST(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000 AS CHAR)",
    upsert: 'ON DUPLICATE KEY UPDATE',
    returns: false,
  },
};

/** A literal newline, because not every server interprets `\n`. */
const NEWLINE = `'\n'`;
/** Concurrent creation of the table can fail. */
const MAX_CREATE_ATTEMPTS = 3;

/** Keeps one row per log and appends with an atomic upsert. Creates the table on first use. */
export class SqlJobLogStore implements JobLogStore {
  private readonly dialect: Dialect;
  private readonly table: string;
  private isCreated = false;

  constructor(
    private readonly link: SqlLink,
    private readonly prefix: string,
  ) {
    this.dialect = DIALECTS[link.kind];
    this.table = link.nameOf(JOBS.part);
  }

  async exchange(
    post: LogAppend | undefined,
    wanted: readonly LogPosition[] | 'all',
  ): Promise<ExchangeResult> {
    const marks = [...(post ? [post.position] : []), ...(wanted === 'all' ? [] : wanted)];
    const known = wanted === 'all' ? wanted : marks;
    try {
      return parseResponse(await this.send(post, known));
    } catch (error) {
      const isRefused = error instanceof BackendError && error.certainty === 'denied';
      if (isRefused && error.code === 'SQL_TABLES_MISSING') this.isCreated = false;
      if (!isRefused || this.isCreated) throw error;
      await this.createTable(error);
      return parseResponse(await this.send(post, known));
    }
  }

  /** Runs after a rejection, which may mean that the table is missing. */
  private async createTable(refusal: BackendError): Promise<void> {
    const text = tableText(this.table, JOBS, this.link.kind);
    for (let attempt = 1; !this.isCreated; attempt++) {
      try {
        if (this.link.creates)
          await this.link.ask({ what: 'create the job records table', text, values: [] });
        this.isCreated = this.link.creates;
      } catch {
        // Another process may be creating it.
      }
      if (this.isCreated || (this.link.creates && attempt < MAX_CREATE_ATTEMPTS)) continue;
      const why = refusal.said ?? refusal.message;
      throw new BackendError(
        `jobs run but are not recorded: ${why}. Pass { records: false } to LockModule, or run this SQL once: ${text}`,
        'denied',
        { cause: refusal, said: refusal.said },
      );
    }
  }

  private async send(
    post: LogAppend | undefined,
    known: readonly LogPosition[] | 'all',
  ): Promise<readonly string[]> {
    const { now, returns } = this.dialect;
    const { prefix } = this;
    const values = { prefix, ...listsOf(known === 'all' ? [] : known), ...(post && valuesOf(post)) };
    const read = `SELECT ${now} UNION ALL SELECT ${PAGE} FROM ${this.table} WHERE prefix = :prefix AND ${known === 'all' ? IS_LISTED : HAS_CHANGED}`;
    if (!post) return this.query('read the job records', read, values);
    if (!returns) {
      await this.query('record a job', this.appendStatement, values);
      return this.query('read the job records', read, values);
    }
    // The SELECT sees the snapshot from before the insert, so the changed log comes from RETURNING.
    const text = `WITH added AS (${this.appendStatement} RETURNING name, nth, base, tail) ${read} AND name <> :name UNION ALL SELECT ${PAGE} FROM added`;
    return this.query('record a job', text, values);
  }

  /** MySQL applies assignments in order, so `nth` changes after those that read it. */
  private get appendStatement(): string {
    const { now, upsert } = this.dialect;
    const own = this.dialect.returns ? 'own.' : '';
    const isNext = `:base <> '' AND ${own}nth = :nth`;
    const line = `CONCAT(${now}, ' ', :entry, ${NEWLINE})`;
    return `INSERT INTO ${this.table} ${own && 'AS own '}(prefix, name, nth, base, tail, changed_at)
      VALUES (:prefix, :name, 0, '', ${line}, CURRENT_TIMESTAMP) ${upsert}
        tail = CONCAT(CASE WHEN ${isNext} THEN SUBSTR(${own}tail, :length) ELSE ${own}tail END, ${line}),
        base = CASE WHEN ${isNext} THEN :base ELSE ${own}base END,
        nth = CASE WHEN ${isNext} THEN ${own}nth + 1 ELSE ${own}nth END,
        changed_at = CURRENT_TIMESTAMP`;
  }

  /** Binds `:name` parameters. An array expands to the contents of an IN list. */
  private query(
    what: string,
    named: string,
    given: Readonly<Record<string, string | number | readonly string[]>>,
  ): Promise<readonly string[]> {
    const isPostgres = this.link.kind === 'postgres';
    const names: string[] = [];
    const text = named.replace(/(?<!:):([a-z]+)/g, (_, name: string) => {
      const at = names.indexOf(name);
      if (!isPostgres || at < 0) names.push(name);
      const value = given[name];
      if (!isPostgres) return typeof value === 'object' ? value.map(() => '?').join(', ') : '?';
      const parameter = `$${at < 0 ? names.length : at + 1}::${typeof value === 'number' ? 'integer' : 'text'}`;
      return typeof value === 'object' ? `SELECT unnest(string_to_array(${parameter}, '|'))` : parameter;
    });
    const values = names.flatMap((name): string | number | readonly string[] => {
      const value = given[name] ?? '';
      return isPostgres && typeof value === 'object' ? value.join('|') : value;
    });
    return this.link.ask({ what, text, values });
  }
}

const IS_LISTED = `name NOT LIKE '${UNLISTED}%'`;
/** Servers hash or sort these lists, so the cost stays proportional to the number of logs. */
const HAS_CHANGED = `name IN (:names) AND CONCAT(name, ' ', nth, ' ', OCTET_LENGTH(tail)) NOT IN (:marks)`;
const PAGE = `CONCAT(name, ${NEWLINE}, nth, ${NEWLINE},
  CASE WHEN CONCAT(name, ' ', nth) IN (:bases) THEN '' ELSE base END, ${NEWLINE}, tail)`;

/** Each list starts with a value that matches nothing, because SQL has no empty list. */
function listsOf(marks: readonly LogPosition[]): Record<string, readonly string[]> {
  return {
    names: ['', ...marks.map(({ log }) => log)],
    bases: ['', ...marks.flatMap(({ log, generation }) => (generation > 0 ? [`${log} ${generation}`] : []))],
    marks: [
      '',
      ...marks.flatMap(({ log, generation, length }) =>
        length > 0 ? [`${log} ${generation} ${length}`] : [],
      ),
    ],
  };
}

function valuesOf({ log, entry, position, base = '' }: LogAppend): Record<string, string | number> {
  // SQL string positions start at 1.
  return { name: log, entry, base, nth: position.generation, length: position.length + 1 };
}

function parseResponse([nowMs = '', ...rows]: readonly string[]): ExchangeResult {
  const pages = rows.map((row): LogPage => {
    const [log = '', no = '', base = '', ...tail] = row.split('\n');
    return { log, generation: Number(no), base: base || undefined, tail: tail.join('\n') };
  });
  return { nowMs: Number(nowMs), pages };
}
