/** Fences off a process's delayed acquire requests. */
import type { EtcdClient } from './client/etcd-client.js';
import { isRejection, ServerError } from './client/etcd-failure.js';
import type { Compare, KeyValue } from './client/messages.js';
import type { Lease } from './lease.js';
import type { LeasePool } from './lease-pool.js';

/** The revision of a missing key. */
const CLOSED = '0';

/**
 * An unanswered request can be applied long after its caller gave up, leaving a lock without a holder. So every claim
 * is conditional on the revision of this per-process key, and advancing it invalidates all requests sent before.
 */
export class ProcessEpochKey {
  private lease: Lease | undefined;
  private opening: Promise<void> | undefined;
  /**
   * The revision that an advance has failed to replace. A claim whose response is lost stays tracked until the key has
   * advanced, so no further one is sent at this revision, or they would pile up during an outage.
   */
  private overdueRevision = CLOSED;
  revision = CLOSED;

  constructor(
    private readonly client: EtcdClient,
    private readonly leases: LeasePool,
    private readonly folder: string,
    private readonly identity: string,
    private readonly ttlMs: number,
  ) {}

  get name(): string {
    return `${this.folder}/processes/${this.lease?.id ?? ''}`;
  }

  get isOpen(): boolean {
    return this.revision !== CLOSED && this.revision !== this.overdueRevision;
  }

  get condition(): Compare {
    return { key: this.name, target: 'MOD', modRevision: this.revision };
  }

  /**
   * Adopts the server's state. A lower revision counts too, as after a restore, unless a newer response has
   * arrived since the request was sent.
   *
   * @param found undefined if the key is gone
   * @param revisionBefore the value of `revision` when the request was sent
   */
  observe(found: Pick<KeyValue, 'modRevision'> | undefined, revisionBefore: string): void {
    const revision = found?.modRevision ?? CLOSED;
    if (this.revision === revisionBefore || BigInt(revision) > BigInt(this.revision))
      this.revision = revision;
  }

  open(): Promise<void> {
    // Callers do not share an advance, because one that is lost would delay them after the server has recovered.
    if (this.revision !== CLOSED) return this.advance();
    this.opening ??= this.create().finally(() => {
      this.opening = undefined;
    });
    return this.opening;
  }

  /** Invalidates all claims in flight. */
  async advance(): Promise<void> {
    const { name: key, revision } = this;
    const advance = { requestPut: { key, ignoreLease: true, ignoreValue: true } };
    try {
      const { header } = await this.client.txn({ success: [advance] });
      this.observe({ modRevision: header.revision }, revision);
    } catch (error) {
      if (revision === this.revision) this.overdueRevision = revision;
      // A missing key blocks late claims as well, and a full server still accepts deletions.
      if (isRejection(error, ServerError.noSpace))
        await this.client.txn({ success: [{ requestDeleteRange: { key } }] });
      else if (!isRejection(error, ServerError.noKey)) throw error;
      this.observe(undefined, revision);
    }
  }

  private async create(): Promise<void> {
    const lease = await this.leases.for(this.ttlMs);
    this.lease = lease;
    const put = { key: this.name, value: this.identity, lease: lease.id };
    try {
      const { header } = await this.client.txn({ success: [{ requestPut: put }] });
      this.revision = header.revision;
    } catch (error) {
      if (!isRejection(error, ServerError.noLease)) throw error;
      // The next attempt gets a new lease.
      lease.hasEnded = true;
    }
  }
}
