import type { ReportStore, StoredReport } from '../../../spi/report-store.js';
import type { RedisLink } from '../../../spi/server-link.js';
import { parseReportLine } from '../report-line.js';
import { scripts } from './scripts.generated.js';

export class RedisReportStore implements ReportStore {
  constructor(private readonly link: Pick<RedisLink, 'run'>) {}

  async write(topic: string, id: string, text: string, ttlMs: number): Promise<void> {
    const given = [id, text, String(ttlMs)];
    await this.link.run({
      what: `write a report to ${topic}`,
      script: scripts.write,
      keys: keysOf(topic),
      given,
    });
  }

  async read(topic: string, limit: number): Promise<readonly StoredReport[]> {
    const what = `read the reports of ${topic}`;
    const lines = await this.link.run({
      what,
      script: scripts.read,
      keys: keysOf(topic),
      given: [String(limit)],
    });
    return Array.isArray(lines) ? lines.map(String).map(parseReportLine) : [];
  }
}

function keysOf(topic: string): string[] {
  return [`{${topic}}:reports-1`, `{${topic}}:reports-1:expiry`];
}
