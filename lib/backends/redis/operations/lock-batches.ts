/** Turns a batch for many locks into scripts, each of which can issue the fencing tokens of only one prefix. */
import { isDenied } from '../../../spi/backend-error.js';
import {
  claimOf,
  failedResult,
  type ContendedEntry,
  type ContendedResults,
} from '../../../spi/contended-batch.js';
import { isGrant, type BatchEntry, type BatchResult } from '../../../spi/lock-backend.js';
import type { RedisServers } from '../servers/redis-servers.js';

type Send = (entries: readonly ContendedEntry[]) => Promise<ContendedResults>;

interface Script {
  readonly entries: ContendedEntry[];
  /** The position of each entry in the batch. */
  readonly positions: number[];
}

/** Sends releases before claims, so that a claim finds the key that an earlier caller has released free. */
export async function applyByPrefix(
  entries: readonly ContendedEntry[],
  servers: Pick<RedisServers, 'fenceName'>,
  send: Send,
): Promise<ContendedResults> {
  const scripts = new Map<string, Script>();
  for (const type of ['release', 'claim'])
    entries.forEach((entry, position) => {
      if (entry.type !== type) return;
      const script = scripts.getOrInsertComputed(servers.fenceName(claimOf(entry).key), emptyScript);
      script.entries.push(entry);
      script.positions.push(position);
    });
  const results: ContendedResults[number][] = entries.map(() => 'skipped');
  const run = async ({ entries: sent, positions }: Script): Promise<void> => {
    // A rejection would also stand for the entries of the other scripts.
    const own = await send(sent).catch((error: unknown) => {
      if (scripts.size === 1) throw error;
      return isDenied(error) ? [] : sent.map(() => failedResult(error));
    });
    positions.forEach((position, nth) => (results[position] = own[nth] ?? 'skipped'));
  };
  await Promise.all([...scripts.values()].map(run));
  return results;
}

/** Implements `LockBackend.tryBatch`, whose claims have no effect on a busy key, and so must join no wait queue. */
export async function applyUncontended(entries: readonly BatchEntry[], send: Send): Promise<BatchResult[]> {
  const unqueued = entries.map((entry) =>
    entry.type === 'claim' ? { ...entry, claim: { ...entry.claim, queue: false } } : entry,
  );
  const results = await send(unqueued);
  const resultOf = async (entry: BatchEntry, nth: number): Promise<BatchResult> => {
    const result = await results[nth];
    if (typeof result !== 'object') return result === 'released' ? result : 'skipped';
    return isGrant(result) ? { ...result, claim: claimOf(entry) } : 'skipped';
  };
  return Promise.all(entries.map(resultOf));
}

function emptyScript(): Script {
  return { entries: [], positions: [] };
}
