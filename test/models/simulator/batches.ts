/** The server side of group commit, and the counts that show which batch faults were simulated. */
import {
  isGrant,
  type BatchEntry,
  type BatchResult,
  type LockBackend,
} from '../../../lib/spi/lock-backend.js';

const BATCH_EVENTS = [
  'sent',
  'lost',
  'responseLost',
  'late',
  'duplicated',
  'denied',
  'partlySkipped',
] as const;

export type BatchCounts = Record<(typeof BATCH_EVENTS)[number], number>;

export function sumBatchCounts(all: readonly BatchCounts[]): BatchCounts {
  const sums = BATCH_EVENTS.map((event) => [event, all.reduce((sum, counts) => sum + counts[event], 0)]);
  return Object.fromEntries(sums) as BatchCounts;
}

/** Applies an entry unless it would wait or fail. */
export async function applyEntry(server: LockBackend, entry: BatchEntry): Promise<BatchResult> {
  if (entry.type === 'release')
    return (await server.release(entry.grant)) === 'released' ? 'released' : 'skipped';
  const { claim } = entry;
  const response = await server.claim({ ...claim, queue: false }).catch(() => undefined);
  return response && isGrant(response) ? { ...response, claim } : 'skipped';
}
