import {
  isGrant,
  type BatchEntry,
  type BatchResult,
  type LockBackend,
} from '../../../lib/spi/lock-backend.js';
import type { ServerLink } from '../../../lib/spi/server-link.js';
import { Delegate } from './delegate.js';
import { mutant, type Mutant, type Mutation } from './mutant.js';

/** Adds optional members to a backend that has none but `heartbeatWaiters`. */
export function withMembers(members: (inner: LockBackend) => Partial<LockBackend>): Mutation {
  return (inner) => Object.assign(new Delegate(inner), members(inner));
}

export async function applyEntry(backend: LockBackend, entry: BatchEntry): Promise<BatchResult> {
  if (entry.type === 'release')
    return (await backend.release(entry.grant)) === 'gone' ? 'skipped' : 'released';
  const result = await backend.claim(entry.claim);
  return isGrant(result) ? result : 'skipped';
}

export function batching(apply: typeof applyEntry): Mutation {
  return withMembers((inner) => ({
    tryBatch: (entries) => Promise.all(entries.map((entry) => apply(inner, entry))),
  }));
}

export const optionalMemberMutants: readonly Mutant[] = [
  mutant(
    'evictHolder evicts any holder',
    [
      'evict-earlier-holder/exclusive',
      'evict-earlier-holder/shared',
      'evict-earlier-holder/permits',
      'evict-holder/shared',
      'evict-holder/permits',
    ],
    withMembers((inner) => ({ evictHolder: (key) => inner.evict(key) })),
  ),
  mutant(
    'evictHolder has no effect',
    ['evict-holder/exclusive'],
    withMembers(() => ({ evictHolder: async () => true })),
  ),
  mutant(
    'a batch applies the entries that it reports as skipped',
    ['batch'],
    batching((inner, entry) => applyEntry(inner, entry).then(() => 'skipped')),
  ),
  mutant(
    'a batch releases a key for any owner',
    ['batch-conflicts'],
    batching((inner, entry) =>
      entry.type === 'claim'
        ? applyEntry(inner, entry)
        : inner.evict(entry.grant.claim.key).then(() => 'released'),
    ),
  ),
  mutant(
    'keys ignores its prefix',
    ['keys'],
    withMembers((inner) => ({
      async *keys() {
        for await (const lock of inner.list('')) if (lock) yield [{ key: lock.key, isWaitedFor: false }];
      },
    })),
  ),
  mutant(
    'inspectAll sorts its keys',
    ['inspect-keys'],
    withMembers((inner) => ({
      inspectAll: (keys) => Promise.all(keys.toSorted().map((key) => inner.inspect(key))),
    })),
  ),
  mutant(
    'serverOf returns a new object each time',
    ['server-of'],
    withMembers(() => ({ serverOf: () => ({}) })),
  ),
  mutant(
    'an address shows its password',
    ['describe-servers'],
    withMembers(() => ({ describeServers: () => ({ addresses: ['app:secret@localhost:6379'] }) })),
  ),
  mutant(
    'the link has no kind',
    ['link'],
    withMembers(() => ({ link: () => ({}) as ServerLink })),
  ),
  mutant(
    'an unused topic has an empty report',
    ['reports'],
    withMembers(() => ({
      reports: () => ({ write: async () => {}, read: async () => [{ id: '', text: '', expiresInMs: 0 }] }),
    })),
  ),
];
