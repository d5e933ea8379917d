import { Lazy } from '../../common/async/lazy.js';
import type { ReportStore, StoredReport } from '../../spi/report-store.js';
import type { SqlLink } from '../../spi/server-link.js';
import { DIALECTS, type SqlDialect } from '../sql/dialect.js';
import { provideTable } from '../sql/schema/feature-table.js';
import { REPORT_TABLE } from '../sql/schema/report-table.js';
import { deleteBatch, parameters } from '../sql/statements.js';
import { parseReportLine } from './report-line.js';

/** Each process leaves a few rows behind, so its first write deletes expired ones, and every so many after that. */
const WRITES_PER_SWEEP = 100;

/** Rows are named `topic:id`. The table is created on first use, so that an application starts without it. */
export class SqlReportStore implements ReportStore {
  private readonly sql: SqlDialect;
  private readonly table = new Lazy(() => provideTable(this.link, REPORT_TABLE));
  private writes = 0;

  constructor(private readonly link: SqlLink) {
    this.sql = DIALECTS[link.kind];
  }

  async write(topic: string, id: string, text: string, ttlMs: number): Promise<void> {
    const { sql, link } = this;
    const table = await this.table.get();
    const { values, bind, bindJson } = parameters(sql, 'text');
    await link.ask({
      what: `write a report to ${topic}`,
      text: `INSERT INTO ${table} (name, body, expires)
        VALUES (${bind(`${topic}:${id}`)}, ${bindJson(text)}, ${sql.nowMs} + ${Math.ceil(ttlMs)})
        ${sql.upsert('name')} body = ${sql.inserted('body')}, expires = ${sql.inserted('expires')}`,
      values,
    });
    if (this.writes++ % WRITES_PER_SWEEP > 0) return;
    const where = `expires < ${sql.nowMs}`;
    await deleteBatch(link, { what: 'delete expired reports', table, where, limit: 'LIMIT 500' });
  }

  async read(topic: string, limit: number): Promise<readonly StoredReport[]> {
    const { sql, link } = this;
    // A user that may only read needs no check of its privileges.
    const table = link.creates ? await this.table.get() : link.nameOf(REPORT_TABLE.part);
    const { values, bind } = parameters(sql, 'text');
    const line = sql.concat(['name', "' '", sql.asText(`(expires - ${sql.nowMs})`), "' '", 'body']);
    const lines = await link.ask({
      what: `read the reports of ${topic}`,
      text: `SELECT ${line} FROM ${table}
        WHERE name > ${bind(`${topic}:`)} AND name < ${bind(`${topic};`)} AND expires > ${sql.nowMs}
        ORDER BY expires DESC LIMIT ${limit}`,
      values,
    });
    return lines.map((row) => parseReportLine(row.slice(topic.length + 1)));
  }
}
