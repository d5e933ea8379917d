import { chunksOf } from '../../../common/collections/chunks.js';
import { quote } from '../../../common/errors/errors.js';
import { BackendError } from '../../../spi/backend-error.js';
import type {
  DocumentCollection,
  DocumentRequest,
  DocumentSnapshot,
  VersionedDocument,
} from '../../../spi/document-link.js';
import { create, exists, getChildren, getData, remove, setData, sync } from '../client/requests.js';
import { Code, isRejection } from '../client/zookeeper-failure.js';
import type { DocumentClient } from './document-client.js';
import {
  bucketPath,
  decodeDocument,
  documentNameOf,
  documentPath,
  encodeDocument,
  newVersion,
} from './document-format.js';
import { NodeWatcher } from './node-watcher.js';

/** Well below the 1,000 outstanding requests at which a server throttles its clients. */
const MAX_PIPELINED_CHECKS = 200;
/** Bounds the responses that the server buffers, each of up to a megabyte. */
const MAX_PIPELINED_READS = 32;

export interface ClientAccess {
  /** Undefined while the backend is not running. */
  current(): DocumentClient | undefined;
  /** Rejects only with a `BackendError`. */
  execute<T>(what: string, work: (client: DocumentClient) => Promise<T>): Promise<T>;
}

/** Versioned documents as znodes. A write deletes the child named after the expected version, or fails as a whole. */
export class ZookeeperCollection implements DocumentCollection {
  /** Leaves room for a transaction's three paths in the default `jute.maxbuffer` of 1,048,575 bytes. */
  readonly maxBytes = 1_000_000;

  constructor(
    private readonly root: string,
    private readonly access: ClientAccess,
  ) {}

  read(requests: readonly DocumentRequest[]): Promise<DocumentSnapshot> {
    return this.access.execute('read documents', async (client) => {
      const documents = await this.afterSync(client, () => this.readAll(client, requests));
      return { documents, nowMs: await client.serverTimeMs() };
    });
  }

  compareAndSet(
    name: string,
    expected: string | undefined,
    text: string | null,
  ): Promise<string | undefined> {
    return this.access.execute(`write the document ${quote(name)}`, async (client) => {
      if (text !== null && Buffer.byteLength(text) > this.maxBytes)
        throw new BackendError(
          `The document ${quote(name)} was not written, because it exceeds ZooKeeper's limit of ${this.maxBytes} bytes. Store less in it.`,
          'denied',
        );
      try {
        return await (text === null
          ? this.delete(client, name, expected)
          : this.write(client, name, expected, text));
      } catch (error) {
        if (isRejection(error, expected === undefined ? Code.nodeExists : Code.noNode)) return undefined;
        throw error;
      }
    });
  }

  async *list(prefix: string): AsyncGenerator<readonly string[]> {
    const what = 'list documents';
    const buckets = await this.access.execute(what, (client) =>
      this.afterSync(client, () => client.find(getChildren(this.root))),
    );
    for (const batch of chunksOf(buckets ?? [], MAX_PIPELINED_READS)) {
      const pages = await this.access.execute(what, (client) =>
        Promise.all(batch.map((bucket) => client.find(getChildren(`${this.root}/${bucket}`)))),
      );
      for (const segments of pages)
        yield (segments ?? [])
          .flatMap((segment) => documentNameOf(segment) ?? [])
          .filter((name) => name.startsWith(prefix));
    }
  }

  watch(name: string, onChange: () => void): () => void {
    const client = this.access.current();
    const watcher = client && new NodeWatcher(client, documentPath(this.root, name), onChange);
    return () => watcher?.stop();
  }

  /** A follower may lag. It answers in order, so the reads need not wait for the response to `sync`. */
  private async afterSync<T>(client: DocumentClient, read: () => Promise<T>): Promise<T> {
    const [, result] = await Promise.all([client.call(sync(this.root)), read()]);
    return result;
  }

  private async readAll(
    client: DocumentClient,
    requests: readonly DocumentRequest[],
  ): Promise<(VersionedDocument | undefined)[]> {
    const documents: (VersionedDocument | undefined)[] = [];
    for (const batch of chunksOf(requests, MAX_PIPELINED_CHECKS))
      documents.push(...(await Promise.all(batch.map((request) => this.findUnchanged(client, request)))));
    const changed = [...requests.entries()].filter(([index]) => !documents[index]);
    for (const batch of chunksOf(changed, MAX_PIPELINED_READS))
      await Promise.all(
        batch.map(async ([index, { name }]) => {
          const path = documentPath(this.root, name);
          const node = await client.find(getData(path));
          documents[index] = node && { name, ...decodeDocument(path, node.data) };
        }),
      );
    return documents;
  }

  private async findUnchanged(
    client: DocumentClient,
    { name, knownVersion }: DocumentRequest,
  ): Promise<VersionedDocument | undefined> {
    if (!knownVersion) return undefined;
    const found = await client.find(exists(`${documentPath(this.root, name)}/${knownVersion}`));
    return found && { name, version: knownVersion, text: undefined };
  }

  private async write(
    client: DocumentClient,
    name: string,
    expected: string | undefined,
    text: string,
  ): Promise<string> {
    const path = documentPath(this.root, name);
    const version = newVersion();
    const operations = [
      expected === undefined ? create(path, 'persistent', client.access) : remove(`${path}/${expected}`),
      create(`${path}/${version}`, 'persistent', client.access),
      setData(path, encodeDocument(version, text)),
    ];
    try {
      await client.commit(operations);
    } catch (error) {
      if (expected !== undefined || !isRejection(error, Code.noNode)) throw error;
      await client.createPath(bucketPath(this.root, name));
      await client.commit(operations);
    }
    return version;
  }

  private async delete(
    client: DocumentClient,
    name: string,
    expected: string | undefined,
  ): Promise<'' | undefined> {
    const path = documentPath(this.root, name);
    if (expected === undefined)
      return (await this.afterSync(client, () => client.find(exists(path)))) ? undefined : '';
    await client.commit([remove(`${path}/${expected}`), remove(path)]);
    return '';
  }
}
