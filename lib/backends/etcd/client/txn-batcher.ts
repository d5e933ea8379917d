/** Keeps etcd transactions within the server's operation limit. */
import { isRejection, ServerError } from './etcd-failure.js';

/** Below the default of `--max-txn-ops`, which is 128. */
const DEFAULT_BATCH_SIZE = 120;

/** Splits work into transactions that fit `--max-txn-ops`, which etcd reveals only by rejecting one. */
export class TxnBatcher {
  constructor(private size = DEFAULT_BATCH_SIZE) {}

  /**
   * Sends all batches concurrently. Waits for all of them, then rejects with the first failure.
   *
   * @param send sends one transaction, whose number of operations is proportional to the batch
   */
  async run<T>(items: readonly T[], send: (batch: readonly T[]) => Promise<void>): Promise<void> {
    const calls: Promise<void>[] = [];
    for (let at = 0; at < items.length; at += this.size) {
      const batch = items.slice(at, at + this.size);
      const split = (error: unknown): Promise<void> => {
        if (batch.length === 1 || !isRejection(error, ServerError.tooManyOps)) throw error;
        this.size = Math.min(this.size, Math.ceil(batch.length / 2));
        return this.run(batch, send);
      };
      calls.push(send(batch).catch(split));
    }
    await Promise.allSettled(calls);
    await Promise.all(calls);
  }
}
