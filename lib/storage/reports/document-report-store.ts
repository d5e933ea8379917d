import { unwrap, wrap } from '../documents/envelope.js';
import { BackendError } from '../../spi/backend-error.js';
import type { DocumentCollection, VersionedDocument } from '../../spi/document-link.js';
import type { ReportStore, StoredReport } from '../../spi/report-store.js';

/** Each process leaves a few documents behind, so its first write to a topic deletes the expired ones. */
const MAX_SWEPT = 200;

/** Documents are named `topic:id`. Serves MongoDB, ZooKeeper and etcd. */
export class DocumentReportStore implements ReportStore {
  private readonly swept = new Set<string>();

  constructor(private readonly collection: DocumentCollection) {}

  async write(topic: string, id: string, text: string, ttlMs: number): Promise<void> {
    const name = `${topic}:${id}`;
    const { nowMs, documents } = await this.collection.read([{ name }]);
    const content = wrap({ text, untilMs: nowMs + ttlMs });
    if ((await this.collection.compareAndSet(name, documents[0]?.version, content)) === undefined)
      throw new BackendError(`could not write a report to ${topic}: it was changed meanwhile`, 'denied');
    if (this.swept.has(topic)) return;
    this.swept.add(topic);
    const expired = (await this.readAll(topic, MAX_SWEPT)).filter(({ expiresInMs }) => expiresInMs <= 0);
    // Conditional, so that a report that was rewritten since the read survives.
    await Promise.all(expired.map((old) => this.collection.compareAndSet(old.name, old.version, null)));
  }

  async read(topic: string, limit: number): Promise<readonly StoredReport[]> {
    return (await this.readAll(topic, limit)).filter(({ expiresInMs }) => expiresInMs > 0);
  }

  private async readAll(topic: string, limit: number): Promise<(StoredReport & VersionedDocument)[]> {
    const names: string[] = [];
    for await (const page of this.collection.list(`${topic}:`)) if (names.push(...page) >= limit) break;
    if (names.length === 0) return [];
    const { nowMs, documents } = await this.collection.read(names.slice(0, limit).map((name) => ({ name })));
    return documents.flatMap((document) => {
      const content = unwrap(document?.text ?? '');
      if (!document || !content) return [];
      const id = document.name.slice(topic.length + 1);
      return [{ ...document, id, text: content.text, expiresInMs: content.untilMs - nowMs }];
    });
  }
}
