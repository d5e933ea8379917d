/** Keeps documents from filling a cluster that is never compacted, which would stop locks and its other clients. */
import type { Clock } from '../../../common/clock.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { EtcdClient } from '../client/etcd-client.js';
import { isRejection, ServerError } from '../client/etcd-failure.js';

/** Half the default quota. The API does not reveal the configured one. */
const MAX_UNCOMPACTED_BYTES = 2 ** 30;
const INTERVAL_MS = 60_000;

export class QuotaGuard {
  private isExceeded = false;
  private dueAtMs = -Infinity;

  constructor(
    private readonly client: EtcdClient,
    private readonly clock: Clock,
    private readonly maxBytes = MAX_UNCOMPACTED_BYTES,
  ) {}

  /**
   * Decides by the last measurement, and starts the next one in the background if it is due.
   *
   * @throws BackendError if the write must not be sent
   */
  beforeWrite(key: string): void {
    if (this.clock.now() >= this.dueAtMs) void this.measure(key);
    if (!this.isExceeded) return;
    throw new BackendError(
      'etcd holds more than 1 GiB and was never compacted, so job records, latches and counters are not written, to leave room for locks. Start etcd with --auto-compaction-retention=1h.',
      'denied',
      { code: 'ETCD_HISTORY_TOO_LARGE' },
    );
  }

  private async measure(key: string): Promise<void> {
    this.dueAtMs = this.clock.now() + INTERVAL_MS;
    try {
      await this.client.call('KV/Range', { key, revision: '1', countOnly: true });
      const { dbSizeInUse } = await this.client.call('Maintenance/Status', {});
      this.isExceeded = Number(dbSizeInUse) > this.maxBytes;
    } catch (error) {
      // In an outage, or where the status needs root, the last measurement stands.
      if (isRejection(error, ServerError.noRevision)) this.isExceeded = false;
    }
  }
}
