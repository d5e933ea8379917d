import type { StoredReport } from '../../spi/report-store.js';

/** Reads the form in which Redis and SQL return a report: `id expiresInMs text`. */
export function parseReportLine(line: string): StoredReport {
  const [id = '', expiresInMs = ''] = line.split(' ', 2);
  return { id, expiresInMs: Number(expiresInMs), text: line.slice(id.length + expiresInMs.length + 2) };
}
