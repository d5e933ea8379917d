/** The `DocumentCollection` for etcd. */
import { quote } from '../../../common/errors/errors.js';
import type { DocumentCollection, DocumentRequest, DocumentSnapshot } from '../../../spi/document-link.js';
import type { EtcdClient } from '../client/etcd-client.js';
import type { Watcher } from '../client/watcher.js';
import type { CompactionCheck } from './compaction-check.js';
import { encode, hasVersion, MAX_TEXT_BYTES, versionOf } from './document-format.js';
import type { DocumentReader } from './document-reader.js';
import type { QuotaGuard } from './quota-guard.js';
import type { ServerClock } from './server-clock.js';

/** Names per request. The server loads the values too. */
const PAGE = 200;
/** Sorts after the rest of any name, which has at most 1,000 bytes. */
const MAX_SUFFIX = '\u{10ffff}'.repeat(251);

/** The components that all collections of a running backend share. None sends anything before its first use. */
export interface DocumentRuntime {
  readonly client: EtcdClient;
  readonly watcher: Watcher;
  readonly reader: DocumentReader;
  readonly serverClock: ServerClock;
  readonly compaction: CompactionCheck;
  readonly quota: QuotaGuard;
}

export interface DocumentHost {
  /** Undefined unless the backend is running. */
  runtime(): DocumentRuntime | undefined;
  /** Rejects only with a `BackendError`. */
  execute<T>(what: string, work: (runtime: DocumentRuntime) => Promise<T>): Promise<T>;
}

export class EtcdDocumentCollection implements DocumentCollection {
  readonly maxBytes = MAX_TEXT_BYTES;

  constructor(
    private readonly prefix: string,
    private readonly host: DocumentHost,
  ) {}

  read(requests: readonly DocumentRequest[]): Promise<DocumentSnapshot> {
    return this.host.execute(`read from ${quote(this.prefix)}`, async ({ client, reader, serverClock }) => {
      // A response must come first, or the clock would mistake an outage for a server without HTTP.
      if (requests.length === 0) await client.call('KV/Range', { key: this.prefix, countOnly: true });
      const documents = await reader.read(this.prefix, requests);
      return { nowMs: await serverClock.now(), documents };
    });
  }

  compareAndSet(
    name: string,
    expected: string | undefined,
    text: string | null,
  ): Promise<string | undefined> {
    const key = this.prefix + name;
    return this.host.execute(`write ${quote(key)}`, async ({ client, compaction, quota }) => {
      if (text !== null) quota.beforeWrite(key);
      const value = text === null ? undefined : await encode(text);
      const { succeeded, header } = await client.txn({
        compare: hasVersion(key, expected),
        success: [value === undefined ? { requestDeleteRange: { key } } : { requestPut: { key, value } }],
      });
      if (!succeeded) return undefined;
      compaction.onWrite(key, header.revision);
      return value === undefined ? '' : versionOf({ modRevision: header.revision, value });
    });
  }

  async *list(prefix: string): AsyncGenerator<readonly string[]> {
    const start = this.prefix + prefix;
    for (let key = start; ;) {
      const request = { key, rangeEnd: start + MAX_SUFFIX, limit: PAGE, keysOnly: true };
      const { kvs, more } = await this.host.execute(`list ${quote(start)}`, ({ client }) =>
        client.call('KV/Range', request),
      );
      yield kvs.map((one) => one.key.slice(this.prefix.length));
      const last = kvs.at(-1);
      if (!more || !last) return;
      key = `${last.key}\0`;
    }
  }

  watch(name: string, onChange: () => void): () => void {
    // A watch starts at the current revision, so each start, the first included, may follow a missed change.
    const listener = { onBegin: () => onChange(), onEvents: () => onChange(), onBreak: () => undefined };
    return this.host.runtime()?.watcher.watch({ key: this.prefix + name }, listener) ?? (() => undefined);
  }
}
