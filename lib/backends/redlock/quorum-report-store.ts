import { RedisReportStore } from '../../storage/reports/redis/redis-report-store.js';
import type { ReportStore, StoredReport } from '../../spi/report-store.js';
import { noQuorum } from './no-quorum.js';
import { QuorumRequest, type QuorumContext } from './quorum-request.js';

/** Writes each report to a majority of the nodes and reads from a majority, so that a read sees the latest one. */
export class QuorumReportStore implements ReportStore {
  constructor(private readonly context: QuorumContext) {}

  async write(topic: string, id: string, text: string, ttlMs: number): Promise<void> {
    await this.onMajority(`write a report to ${topic}`, async (store) => {
      await store.write(topic, id, text, ttlMs);
      return true;
    });
  }

  async read(topic: string, limit: number): Promise<readonly StoredReport[]> {
    const copies = await this.onMajority(`read the reports of ${topic}`, (store) => store.read(topic, limit));
    const earliestFirst = copies.flat().sort((a, b) => a.expiresInMs - b.expiresInMs);
    return [...new Map(earliestFirst.map((report) => [report.id, report])).values()];
  }

  private onMajority<T>(what: string, send: (store: ReportStore) => Promise<T>): Promise<T[]> {
    const request = new QuorumRequest<T>(this.context);
    return request.broadcast(
      (voter) => send(new RedisReportStore({ run: (step) => voter.runScript(step) })),
      ({ responses, isOver }) => {
        const results = responses.filter((response) => response !== undefined);
        if (results.length >= this.context.quorum.majority) return results;
        if (isOver) throw noQuorum(what, request, () => 'succeeded');
        return undefined;
      },
    );
  }
}
