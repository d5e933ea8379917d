/** Helpers for tests of `LockBackend.tryBatch` and of contended batches. */
import assert from 'node:assert/strict';
import type {
  ContendedBatching,
  ContendedEntry,
  ContendedResult,
  KeyBatching,
} from '../../../lib/spi/contended-batch.js';
import {
  isGrant,
  type BatchEntry,
  type BatchResult,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { areCompatible } from '../../faults/checkers/share.js';
import { checkSafety } from '../before-expiry.js';

/** A claim, the retry of a queued claim, or the release of a grant. */
export type ContendedItem = Claim | { readonly claim: Claim; readonly place: PendingClaim } | Grant;

type SendBatch = (
  backend: LockBackend,
  items: readonly (Claim | Grant)[],
) => Promise<readonly ContendedResult[]>;
type BatchMethod = 'tryContendedBatch' | 'tryKeyBatch';

export function times<T>(length: number, create: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => create(index));
}

/** Acquires the claims and releases the grants in one batch. */
export function batch(
  backend: LockBackend,
  items: readonly (Claim | Grant)[],
): Promise<readonly BatchResult[]> {
  return backend.tryBatch!(
    items.map((item): BatchEntry =>
      'fence' in item ? { type: 'release', grant: item } : { type: 'claim', claim: item },
    ),
  );
}

/** Like {@link batch}, with 'granted' in place of each grant. */
export async function outcomes(backend: LockBackend, items: readonly (Claim | Grant)[]): Promise<string[]> {
  return (await batch(backend, items)).map((result) => (typeof result === 'string' ? result : 'granted'));
}

export async function grantedInBatch(
  backend: LockBackend,
  claim: Claim,
  send: SendBatch = batch,
): Promise<Grant> {
  const [result] = await send(backend, [claim]);
  if (typeof result !== 'object') throw new Error(`The claim of ${claim.key} was ${result}.`);
  if (!isGrant(result)) throw new Error(`The key ${claim.key} is busy.`);
  return result;
}

export async function contendedBatch(
  backend: LockBackend,
  items: readonly ContendedItem[],
  method: BatchMethod = 'tryContendedBatch',
): Promise<readonly ContendedResult[]> {
  const entries = items.map((item): ContendedEntry => {
    if ('fence' in item) return { type: 'release', grant: item };
    return 'place' in item ? { type: 'claim', ...item } : { type: 'claim', claim: item };
  });
  const results = await (backend as LockBackend & ContendedBatching & KeyBatching)[method](entries);
  const settled = await Promise.all(results.map(async (result) => result));
  const granted = settled.flatMap((result) =>
    typeof result !== 'string' && isGrant(result) ? [result.claim] : [],
  );
  for (const key of new Set(granted.map((claim) => claim.key))) {
    const holders = [...new Set(granted)].filter((claim) => claim.key === key);
    checkSafety(() => assert(areCompatible(holders), `One batch has granted ${key} to incompatible claims.`));
  }
  return settled;
}

/** Like {@link contendedBatch}, with 'granted' in place of each grant and 'busy' in place of each refusal. */
export async function contendedOutcomes(
  backend: LockBackend,
  items: readonly ContendedItem[],
  method?: BatchMethod,
): Promise<string[]> {
  return (await contendedBatch(backend, items, method)).map((result) => {
    if (typeof result === 'string') return result;
    return isGrant(result) ? 'granted' : 'busy';
  });
}

/**
 * The two ways to send uncontended entries to an SQL backend. A service uses `tryBatch` only if that method is wrapped.
 */
export const SQL_BATCHES: readonly {
  readonly method: string;
  readonly send: SendBatch;
}[] = [
  { method: 'tryBatch', send: batch },
  { method: 'tryContendedBatch', send: contendedBatch },
];

/** Counts the batches that a service sends through the backend. Call it before the service's first request. */
export function countBatches(backend: LockBackend & Partial<ContendedBatching>): {
  sent: number;
  applied: number;
  failed: number;
} {
  const counts = { sent: 0, applied: 0, failed: 0 };
  async function count<Result>(response: Promise<readonly Result[]>): Promise<readonly Result[]> {
    counts.sent++;
    try {
      const results = await response;
      counts.applied += results.filter((result) => result !== 'skipped' && result !== 'postponed').length;
      // A batch also counts as failed if only some of its entries are.
      Promise.all(results).catch(() => counts.failed++);
      return results;
    } catch (error) {
      counts.failed++;
      throw error;
    }
  }
  const send = backend.tryBatch!.bind(backend);
  const sendContended = backend.tryContendedBatch?.bind(backend);
  if (sendContended) backend.tryContendedBatch = (entries) => count(sendContended(entries));
  else backend.tryBatch = (entries) => count(send(entries));
  return counts;
}

let companions = 0;

/**
 * Makes a Redis backend send every exclusive claim and release in a batch, however few requests are outstanding. Each
 * gets a companion, because the script runs a lone request as it would outside a batch.
 */
export function forceBatches(inner: LockBackend): LockBackend {
  const backend = inner as LockBackend & ContendedBatching & KeyBatching;
  const [claimSingly, releaseSingly] = [backend.claim.bind(backend), backend.release.bind(backend)];
  const send = backend.tryContendedBatch.bind(backend);
  const companionOf = (claim: Claim): Claim => ({ ...claim, key: `${claim.key}~companion${companions++}` });
  const claim: LockBackend['claim'] = async (wanted) => {
    if (wanted.mode !== 'exclusive') return claimSingly(wanted);
    const [companion, own] = await send(
      [companionOf(wanted), wanted].map((one) => ({ type: 'claim', claim: one })),
    );
    void Promise.resolve(companion)
      .then((result) => (typeof result === 'object' && isGrant(result) ? releaseSingly(result) : undefined))
      .catch(() => undefined);
    const result = await own;
    return typeof result === 'object' ? result : claimSingly(wanted);
  };
  const release: LockBackend['release'] = async (grant, lingerMs = 0, followed) => {
    if (grant.claim.mode !== 'exclusive' || lingerMs > 0) return releaseSingly(grant, lingerMs, followed);
    const grants = [{ ...grant, claim: companionOf(grant.claim) }, grant];
    const [, own] = await send(grants.map((one) => ({ type: 'release', grant: one })));
    return (await own) === 'released' ? 'released' : releaseSingly(grant);
  };
  const batches = {
    tryContendedBatch: send,
    tryBatch: backend.tryBatch?.bind(backend),
    tryKeyBatch: backend.tryKeyBatch.bind(backend),
  };
  return Object.defineProperty(Object.assign(backend, { claim, release }, batches), 'batchesAbove', {
    value: 0,
  });
}
