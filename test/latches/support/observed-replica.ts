import { LockService, type LockBackend, type LockSettings } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchService } from 'nestjs-interlock/latches';
import { BackendError } from '../../../lib/spi/backend-error.js';
import type { DocumentCollection, DocumentLink } from '../../../lib/spi/document-link.js';

/** An application instance on a real document server, whose requests are recorded and can be disturbed. */
export class ObservedReplica implements AsyncDisposable {
  readonly locks: LockService;
  readonly latches: LatchService;
  readonly barriers: BarrierService;
  readonly counters: CounterService;
  /** Completed reads. */
  reads = 0;
  pendingReads = 0;
  /** The number of documents in each read. */
  readonly readSizes: number[] = [];
  /** The size of each successful write. */
  readonly writes: number[] = [];
  watches = 0;
  /** Added to the server's time. */
  skippedMs = 0;
  /** Overrides the server's limit if set before the first request. */
  maxBytes: number | undefined;
  losesNextResponse = false;
  /** Awaited before each deletion. */
  beforeDelete: (() => Promise<unknown>) | undefined;

  constructor(backend: LockBackend, settings: LockSettings = {}) {
    const link = (): DocumentLink => ({ kind: 'documents', collection: (name) => this.observe(name) });
    const observed = Object.assign(Object.create(backend) as LockBackend, { link });
    this.link = () => backend.link?.call(observed) as DocumentLink;
    this.locks = new LockService(observed, {
      prefix: 'interlock',
      callTimeout: '20s',
      wait: '60s',
      ...settings,
    });
    this.latches = new LatchService(this.locks);
    this.barriers = new BarrierService(this.locks);
    this.counters = new CounterService(this.locks);
  }

  /** The link without observation. */
  readonly link: () => DocumentLink;

  async [Symbol.asyncDispose](): Promise<void> {
    this.latches.onApplicationShutdown();
    await this.locks.stop();
  }

  private observe(collectionName: string): DocumentCollection {
    const real = this.link().collection(collectionName);
    const watch = real.watch?.bind(real);
    return {
      maxBytes: this.maxBytes ?? real.maxBytes,
      list: (prefix) => real.list(prefix),
      read: async (requests) => {
        this.readSizes.push(requests.length);
        this.pendingReads++;
        const { nowMs, documents } = await real.read(requests).finally(() => this.pendingReads--);
        this.reads++;
        return { nowMs: nowMs + this.skippedMs, documents };
      },
      compareAndSet: async (name, expected, text) => {
        if (text === null) await this.beforeDelete?.();
        const version = await real.compareAndSet(name, expected, text);
        if (version !== undefined) this.writes.push(text?.length ?? 0);
        if (!this.losesNextResponse) return version;
        this.losesNextResponse = false;
        throw new BackendError('the response was lost', 'unknown');
      },
      ...(watch && {
        watch: (name, onChange) => {
          const end = watch(name, onChange);
          this.watches++;
          return () => {
            this.watches--;
            end();
          };
        },
      }),
    };
  }
}
