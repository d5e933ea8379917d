/** Contract cases for the optional members that no trait declares. A backend without the member passes its cases. */
import assert from 'node:assert/strict';
import type { BackendError } from '../../../spi/backend-error.js';
import type { HolderId, KeySummary, LockBackend, LockMode, LockSnapshot } from '../../../spi/lock-backend.js';
import type { ServerLink } from '../../../spi/server-link.js';
import { cases } from '../contract-case.js';
import type { ContractFixture } from '../contract-fixture.js';

const LINK_KINDS: Record<ServerLink['kind'], true> = {
  memory: true,
  redis: true,
  postgres: true,
  mysql: true,
  documents: true,
};

type Batching = NonNullable<LockBackend['tryBatch']>;

async function holderOf(t: ContractFixture, owner: string): Promise<HolderId> {
  const holder = (await t.snapshot()).holders.find((one) => one.owner === owner);
  assert(holder, 'inspect() must report each holder');
  return { owner, fence: holder.fence };
}

async function sparesLaterHolder(mode: LockMode, t: ContractFixture): Promise<void> {
  if (!t.backend.evictHolder) return;
  const earlier = await t.granted(t.claim(mode));
  const holder = await holderOf(t, earlier.claim.owner);
  await t.backend.release(earlier);
  const later = await t.granted(t.claim(mode));
  const wasEvicted = await t.backend.evictHolder(t.key, holder);
  t.assertInvariant(!wasEvicted, 'evictHolder() must return false for an earlier holder');
  assert.equal(await t.backend.release(later), 'released', 'the later holder must be unaffected');
}

async function evictsOneHolder(mode: LockMode, t: ContractFixture): Promise<void> {
  if (!t.backend.evictHolder) return;
  const terms = mode === 'permits' ? { of: 2 } : {};
  const evicted = await t.granted(t.claim(mode, terms));
  const other = mode === 'exclusive' ? undefined : await t.granted(t.claim(mode, terms));
  const holder = await holderOf(t, evicted.claim.owner);
  assert.equal(await t.backend.evictHolder(t.key, holder), true);
  assert.deepEqual(await t.backend.renew([evicted]), ['gone']);
  if (other) assert.equal(await t.backend.release(other), 'released', 'other holders must be unaffected');
  await t.granted(t.rival(mode));
}

/** A backend may deny any batch, and the core then treats its entries as skipped. */
function batchingOf({ first }: ContractFixture): Batching | undefined {
  const { tryBatch } = first.backend;
  if (!tryBatch) return undefined;
  return (entries) =>
    tryBatch(entries).catch((error: unknown) => {
      if ((error as Partial<BackendError> | undefined)?.certainty !== 'denied') throw error;
      return entries.map(() => 'skipped');
    });
}

async function appliesOrSkipsEntries(t: ContractFixture): Promise<void> {
  const tryBatch = batchingOf(t);
  if (!tryBatch) return;
  const held = await t.granted(t.claim('exclusive', { key: t.keyOf('held') }));
  const claims = [t.claim(), t.claim()];
  const [release, ...results] = await tryBatch([
    { type: 'release', grant: held },
    ...claims.map((claim) => ({ type: 'claim', claim }) as const),
  ]);
  assert.equal(results.length, claims.length, 'tryBatch() must return one result per entry');
  assert(release === 'released' || release === 'skipped', 'the results must be in entry order');
  assert.deepEqual(await t.backend.renew([held]), [release === 'released' ? 'gone' : 'renewed']);
  for (const [nth, result] of results.entries()) {
    if (result === 'skipped') continue;
    assert(
      result !== 'released' && result.claim.owner === claims[nth]?.owner,
      'the results must be in entry order',
    );
    assert.equal(await t.backend.release(result), 'released');
  }
  await t.expectFree();
}

async function skipsConflictingEntries(t: ContractFixture): Promise<void> {
  const tryBatch = batchingOf(t);
  if (!tryBatch) return;
  const stale = await t.granted(t.claim());
  await t.backend.evict(t.key);
  // Another client, so that the batching one cannot know that the key is held.
  const other = await t.connect();
  const holder = await t.granted(t.claim(), other.backend);
  assert.deepEqual(await tryBatch([{ type: 'release', grant: stale }]), ['skipped']);
  assert.deepEqual(await tryBatch([{ type: 'claim', claim: t.claim() }]), ['skipped']);
  assert.equal(await other.backend.release(holder), 'released', 'the holder must be unaffected');
}

async function scansKeys(t: ContractFixture): Promise<void> {
  const { inner } = t.first.backend;
  if (!inner.keys) return;
  const inside = [t.keyOf('p_q:1'), t.keyOf('p_q:2')];
  for (const key of [...inside, t.keyOf('paq:1'), t.keyOf('P_Q:1')])
    await t.granted(t.claim('exclusive', { key }));
  const found: KeySummary[] = [];
  for await (const page of inner.keys(t.keyOf('p_q:'))) found.push(...page);
  assert.deepEqual(new Set(found.map(({ key }) => key)), new Set(inside));
}

async function inspectsKeysInOrder(t: ContractFixture): Promise<void> {
  const { inner } = t.first.backend;
  if (!inner.inspectAll) return;
  const [a, b] = [t.keyOf('a'), t.keyOf('b')];
  for (const key of [a, b]) await t.granted(t.claim('exclusive', { key }));
  const keys = [b, t.keyOf('free'), a];
  const summarize = (lock: LockSnapshot | null): unknown =>
    lock && [lock.key, lock.mode, ...lock.holders.map(({ owner, fence }) => `${owner} ${fence}`)];
  const expected = await Promise.all(keys.map((key) => t.backend.inspect(key)));
  assert.deepEqual(Array.from(await inner.inspectAll(keys), summarize), expected.map(summarize));
}

async function identifiesServer(t: ContractFixture): Promise<void> {
  const { inner } = t.first.backend;
  assert.equal(
    inner.serverOf?.(t.key),
    inner.serverOf?.(t.key),
    'serverOf() must return the same value for a key',
  );
}

async function describesServers(t: ContractFixture): Promise<void> {
  for (const address of t.first.backend.inner.describeServers?.()?.addresses ?? [])
    assert(!/(\/\/|:)[^/]*@/.test(address), 'an address must not contain credentials');
}

async function linksToKnownKind(t: ContractFixture): Promise<void> {
  const link = t.first.backend.inner.link?.();
  if (link)
    assert(Object.hasOwn(LINK_KINDS, link.kind), `no feature supports a link of the kind "${link.kind}"`);
}

/** Writes nothing, because a report cannot be deleted and would count among the `leftovers`. */
async function readsEmptyTopic(t: ContractFixture): Promise<void> {
  const store = t.first.backend.inner.reports?.();
  if (store) assert.equal((await store.read('contract-unused', 10)).length, 0);
}

export const optionalMembers = cases('optional members', [
  {
    id: 'evict-holder',
    title: 'evicts only the given holder, if it has evictHolder()',
    runIn: evictsOneHolder,
  },
  {
    id: 'evict-earlier-holder',
    title: 'spares the successor of the given holder, if it has evictHolder()',
    runIn: sparesLaterHolder,
  },
  {
    id: 'batch',
    title: 'applies each entry or skips it without effect, if it has tryBatch()',
    run: appliesOrSkipsEntries,
  },
  {
    id: 'batch-conflicts',
    title: "skips the claim and the release of another owner's key, if it has tryBatch()",
    run: skipsConflictingEntries,
  },
  { id: 'keys', title: 'scans the keys under a prefix and no others, if it has keys()', run: scansKeys },
  {
    id: 'inspect-keys',
    title: 'reports several keys in order, if it has inspectAll()',
    run: inspectsKeysInOrder,
  },
  {
    id: 'server-of',
    title: 'identifies the server of a key consistently, if it has serverOf()',
    run: identifiesServer,
  },
  {
    id: 'describe-servers',
    title: 'omits credentials from its addresses, if it has describeServers()',
    run: describesServers,
  },
  { id: 'link', title: 'links to a known kind of server, if it has link()', run: linksToKnownKind },
  {
    id: 'reports',
    title: 'returns no reports for an unused topic, if it has reports()',
    run: readsEmptyTopic,
  },
]);
