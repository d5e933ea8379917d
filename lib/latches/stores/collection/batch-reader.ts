import { Batcher } from '../../../common/async/batcher.js';
import { sendConfiningDenial } from '../../../storage/documents/confine-denial.js';
import type { DocumentCollection, DocumentSnapshot } from '../../../spi/document-link.js';

/** Bounds a response, since a latch can take 64 kB. */
const MAX_BATCH_SIZE = 1_000;

/** Combines the reads of one tick. A read never waits for an earlier one. */
export class BatchReader {
  private readonly batcher = new Batcher<string, DocumentSnapshot>({
    send: (batch) => sendConfiningDenial(batch, (names) => this.send(names)),
    batchSize: () => MAX_BATCH_SIZE,
    concurrency: Infinity,
    deferred: true,
  });

  constructor(private readonly collection: Pick<DocumentCollection, 'read'>) {}

  read(name: string): Promise<DocumentSnapshot> {
    return this.batcher.add(name);
  }

  private async send(names: readonly string[]): Promise<DocumentSnapshot[]> {
    const { nowMs, documents } = await this.collection.read(names.map((name) => ({ name })));
    return documents.map((document) => ({ nowMs, documents: [document] }));
  }
}
