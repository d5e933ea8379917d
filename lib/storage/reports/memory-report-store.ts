import type { ReportStore, StoredReport } from '../../spi/report-store.js';
import type { MemoryLink } from '../../spi/server-link.js';

type Topic = Map<string, { readonly text: string; readonly untilMs: number }>;

export class MemoryReportStore implements ReportStore {
  constructor(private readonly link: MemoryLink) {}

  async write(topic: string, id: string, text: string, ttlMs: number): Promise<void> {
    this.unexpired(topic).set(id, { text, untilMs: this.link.clock.now() + ttlMs });
  }

  async read(topic: string): Promise<readonly StoredReport[]> {
    const nowMs = this.link.clock.now();
    return [...this.unexpired(topic)].map(([id, { text, untilMs }]) => ({
      id,
      text,
      expiresInMs: untilMs - nowMs,
    }));
  }

  private unexpired(topic: string): Topic {
    const reports = this.link.part(`reports-1 ${topic}`, (): Topic => new Map());
    const nowMs = this.link.clock.now();
    for (const [id, { untilMs }] of reports) if (untilMs <= nowMs) reports.delete(id);
    return reports;
  }
}
