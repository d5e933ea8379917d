/** Reads documents in batches, without transferring the texts that the caller already has. */
import { chunksOf } from '../../../common/collections/chunks.js';
import type { DocumentRequest, VersionedDocument } from '../../../spi/document-link.js';
import type { EtcdClient } from '../client/etcd-client.js';
import type { KeyValue, Operation, TxnResponse } from '../client/messages.js';
import { TxnBatcher } from '../client/txn-batcher.js';
import { decode, hasVersion, parseVersion, versionOf } from './document-format.js';

/** With three comparisons each, this fits the default `--max-txn-ops`. The largest response fits gRPC's limit. */
const BATCH_SIZE = 40;
/** Documents requested concurrently. More would delay lock renewals. */
const MAX_IN_FLIGHT = 4 * BATCH_SIZE;

interface Lookup extends DocumentRequest {
  readonly key: string;
}

/** Uses only read-only transactions, which are linearizable and add nothing to the Raft log. */
export class DocumentReader {
  private readonly batcher = new TxnBatcher(BATCH_SIZE);

  constructor(private readonly client: EtcdClient) {}

  async read(
    prefix: string,
    requests: readonly DocumentRequest[],
  ): Promise<(VersionedDocument | undefined)[]> {
    const lookups = requests.map(({ name, knownVersion }): Lookup => ({
      name,
      knownVersion,
      key: prefix + name,
    }));
    const documents = new Map<Lookup, VersionedDocument>();
    for (const chunk of chunksOf(lookups, MAX_IN_FLIGHT))
      await this.batcher.run(chunk, async (batch) => {
        const fetched = await this.fetchChanged(batch);
        for (const lookup of batch) {
          const stored = fetched.get(lookup);
          const version = fetched.has(lookup) ? stored && versionOf(stored) : lookup.knownVersion;
          if (version === undefined) continue;
          const text = stored && version !== lookup.knownVersion ? await decode(stored) : undefined;
          documents.set(lookup, { name: lookup.name, version, text });
        }
      });
    return lookups.map((lookup) => documents.get(lookup));
  }

  /** A lookup that the result omits still has its known version. */
  private async fetchChanged(batch: readonly Lookup[]): Promise<Map<Lookup, KeyValue | undefined>> {
    const known = batch.filter(({ knownVersion }) => knownVersion !== undefined);
    // etcd does not say which comparison failed. Among several, the revisions show the likely ones.
    const keysOnly = known.length > 1;
    const { succeeded, fetched } = await this.fetchExcept(batch, known, keysOnly);
    if (succeeded || !keysOnly) return fetched;
    const unchanged = known.filter(
      (lookup) => fetched.get(lookup)?.modRevision === parseVersion(lookup.knownVersion ?? '').modRevision,
    );
    return (await this.fetchExcept(batch, unchanged, false)).fetched;
  }

  /** Skips `unchanged` if all of them have their known versions. Otherwise reads the whole batch, or its keys. */
  private async fetchExcept(
    batch: readonly Lookup[],
    unchanged: readonly Lookup[],
    keysOnly: boolean,
  ): Promise<Pick<TxnResponse, 'succeeded'> & { readonly fetched: Map<Lookup, KeyValue | undefined> }> {
    const others = batch.filter((lookup) => !unchanged.includes(lookup));
    const { succeeded, responses } = await this.client.txn({
      compare: unchanged.flatMap(({ key, knownVersion }) => hasVersion(key, knownVersion)),
      success: others.map(({ key }): Operation => ({ requestRange: { key } })),
      failure: batch.map(({ key }): Operation => ({ requestRange: { key, keysOnly } })),
    });
    const read = succeeded ? others : batch;
    return {
      succeeded,
      fetched: new Map(read.map((lookup, nth) => [lookup, responses[nth]?.responseRange?.kvs[0]])),
    };
  }
}
