import type { Clock } from '../../common/time/clock.js';
import { settledWithin } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';
import type {
  DocumentCollection,
  DocumentRequest,
  DocumentSnapshot,
  VersionedDocument,
} from '../../spi/document-link.js';
import { ENVELOPE_BYTES, unwrap, wrap, type ExpiringText } from './envelope.js';
import { ExpirySweeper } from './expiry-sweeper.js';

const CLOSE_TIMEOUT_MS = 1_000;

export interface DocumentContent extends ExpiringText {
  /** Room for later growth, which counts toward the size limit. */
  readonly reservedBytes?: number;
}

/** Adds expiry and a size check to a {@link DocumentCollection}. An expired document is readable until it is swept. */
export class ExpiringCollection {
  private readonly sweeper: ExpirySweeper;

  /** @param onSweepError logs a failed sweep, which later creations repeat; must not throw */
  constructor(
    private readonly collection: DocumentCollection,
    private readonly clock: Clock,
    onSweepError: (error: unknown) => void,
  ) {
    this.sweeper = new ExpirySweeper(collection, onSweepError);
  }

  /** The largest text that can be written, in UTF-8 bytes. */
  get maxBytes(): number {
    return this.collection.maxBytes - ENVELOPE_BYTES;
  }

  /** See {@link DocumentCollection.read}. */
  async read(requests: readonly DocumentRequest[]): Promise<DocumentSnapshot> {
    const { nowMs, documents } = await this.collection.read(requests);
    return { nowMs, documents: documents.map((document) => document && withoutEnvelope(document)) };
  }

  /**
   * See {@link DocumentCollection.compareAndSet}. Creating a document that expires may start a background sweep.
   *
   * @param what as in "add to the counter visits"
   * @throws BackendError; see {@link isDocumentTooLarge} for a text above `maxBytes`
   */
  async compareAndSet(
    what: string,
    name: string,
    expected: string | undefined,
    content: DocumentContent | null,
  ): Promise<string | undefined> {
    const bytes = content ? Buffer.byteLength(content.text) + (content.reservedBytes ?? 0) : 0;
    if (bytes > this.maxBytes) throw documentTooLarge(what, bytes, this.maxBytes);
    const version = await this.collection.compareAndSet(name, expected, content && wrap(content));
    const isCreated = expected === undefined && version !== undefined;
    if (isCreated && content && content.untilMs < Number.MAX_SAFE_INTEGER) this.sweeper.onCreated();
    return version;
  }

  /** See {@link DocumentCollection.list}. */
  list(prefix: string): AsyncIterable<readonly string[]> {
    return this.collection.list(prefix);
  }

  /** Gives a running sweep a moment to finish, then stops sweeping. Await it before the backend closes. Never rejects. */
  async close(): Promise<void> {
    await settledWithin(this.clock, CLOSE_TIMEOUT_MS, this.sweeper.idle);
    this.sweeper.stop();
  }
}

export function isDocumentTooLarge(error: unknown): boolean {
  return error instanceof BackendError && error.code === 'DOCUMENT_TOO_LARGE';
}

function documentTooLarge(what: string, bytes: number, maxBytes: number): BackendError {
  return new BackendError(
    `could not ${what}: its state would take ${bytes} bytes and the server stores at most ${maxBytes}; nothing was changed. Spread the data over several keys`,
    'denied',
    { code: 'DOCUMENT_TOO_LARGE' },
  );
}

function withoutEnvelope(document: VersionedDocument): VersionedDocument {
  if (document.text === undefined) return document;
  const content = unwrap(document.text);
  if (content) return { ...document, text: content.text };
  throw new BackendError(
    `could not read ${document.name}: the stored document was not written by this library. Delete it from the server`,
    'denied',
  );
}
