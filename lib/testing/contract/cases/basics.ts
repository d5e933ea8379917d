/** Contract cases for acquiring, releasing, listing and stopping. */
import assert from 'node:assert/strict';
import { cases, type CaseDefinition, type ModalDefinition } from '../contract-case.js';
import { expectBackendError } from '../expectations.js';
import { LONG_TTL_MS, type ContractFixture } from '../contract-fixture.js';

/** Valid keys that have a special meaning to a server, path, pattern or JavaScript object. */
// oxfmt-ignore
const HOSTILE_NAMES = [
  'a', 'A', 'aa', 'aA', '.', '..', '../a', '/', '//', '/a', 'a/', 'a//b', 'a/b', ':', '::', 'a:', 'a:b', 'a::b',
  '-', '--', '_', 'a_b', 'axb', '@', '~', 'a~b', '0', '00', '-1', '1e3', 'null', 'undefined', 'true',
  '__proto__', 'constructor', 'hasOwnProperty', 'toString', 'length',
];

async function grantsAFreeKey(mode: 'exclusive' | 'shared' | 'permits', t: ContractFixture): Promise<void> {
  const claim = t.claim(mode);
  const beforeMs = t.clock.now();
  const grant = await t.granted(claim);
  assert.deepEqual(grant.claim, claim, 'the grant must contain its claim');
  assert.equal(typeof grant.fence, 'bigint');
  assert(grant.fence > 0n, 'the fencing token must be positive');
  assert(
    grant.sentAtMs >= beforeMs && grant.sentAtMs <= t.clock.now(),
    'sentAtMs must come from the clock of the backend context',
  );
  assert.equal(await t.backend.release(grant), 'released');
}

async function reportsHolder(mode: 'exclusive' | 'shared' | 'permits', t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim(mode));
  const { busy } = await t.busy(t.rival(mode));
  assert.equal(busy.holder, holder.claim.owner, 'busy.holder must be the current holder');
  assert(busy.expiresInMs !== undefined, 'busy.expiresInMs must be set');
  assert(
    busy.expiresInMs > 0 && busy.expiresInMs <= LONG_TTL_MS + t.lockDelayMs,
    'busy.expiresInMs must be within the TTL',
  );
}

async function leavesNoTrace(t: ContractFixture): Promise<void> {
  const holder = await t.granted(t.claim());
  const place = await t.busy(t.claim());
  assert.equal((await t.snapshot()).waiting, 0, 'the wait queue must be empty');
  await place.retry();
  assert.equal((await t.snapshot()).waiting, 0, 'the wait queue must be empty after a retry');
  await t.backend.release(holder);
  assert.equal(await t.backend.inspect(t.key), null);
  await t.expectFree();
}

async function isFreeAfterRelease(
  mode: 'exclusive' | 'shared' | 'permits',
  t: ContractFixture,
): Promise<void> {
  const first = await t.granted(t.claim(mode));
  await t.busy(t.rival(mode));
  assert.equal(await t.backend.release(first), 'released');
  const second = await t.granted(t.rival(mode));
  await t.backend.release(second);
  assert.equal(await t.backend.inspect(t.key), null, 'a free key must have no state');
}

async function keepsHostileKeysApart(t: ContractFixture): Promise<void> {
  const keys = HOSTILE_NAMES.map((name) => t.keyOf(name));
  for (const key of keys) await t.granted(t.claim('exclusive', { key }));
  for (const key of keys) {
    await t.busy(t.claim('exclusive', { key }));
    assert.equal((await t.snapshot(key)).key, key);
  }
}

async function takesLongKeysAndOwners(t: ContractFixture): Promise<void> {
  const stem = t.keyOf('').padEnd(511, 'x');
  const keys = [`${stem}a`, `${stem}A`, stem];
  const owner = 'o'.repeat(127);
  const owners = [`${owner}a`, `${owner}A`, '__proto__'];
  for (const [i, key] of keys.entries()) {
    const grant = await t.granted(t.claim('exclusive', { key, owner: owners[i] ?? '' }));
    for (const other of owners) {
      if (other === grant.claim.owner) continue;
      await t.busy(t.claim('exclusive', { key, owner: other }));
    }
  }
}

async function listsByPrefix(t: ContractFixture): Promise<void> {
  // Keys that a glob, LIKE pattern or regular expression would confuse.
  const inside = [t.keyOf('p_q.r:1'), t.keyOf('p_q.r:2')];
  const outside = [
    t.keyOf('paq.r:1'),
    t.keyOf('p_q-r:1'),
    t.keyOf('P_Q.R:1'),
    t.keyOf('p_q.r'),
    t.keyOf('x:p_q.r:1'),
  ];
  for (const key of [...inside, ...outside]) await t.granted(t.claim('exclusive', { key }));
  const found: string[] = [];
  for await (const snapshot of t.backend.list(t.keyOf('p_q.r:'))) {
    if (!snapshot) continue;
    assert.equal(snapshot.holders.length, 1);
    found.push(snapshot.key);
  }
  assert.deepEqual(found.sort(), inside.sort());
}

async function serializesContenders(t: ContractFixture): Promise<void> {
  const backends = [t.backend, (await t.connect()).backend];
  let inside = 0;
  let entered = 0;
  const contend = async (n: number): Promise<void> => {
    const backend = backends[n % 2] ?? t.backend;
    const grant = await t.acquire(t.claim('exclusive', { queue: true }), backend);
    t.assertInvariant(++inside === 1, 'mutual exclusion was violated');
    await t.sleep(1);
    inside--;
    entered++;
    assert.equal(await backend.release(grant), 'released');
  };
  const all = Promise.all(Array.from({ length: 100 }, (_, n) => contend(n)));
  await t.drive(all, '100 acquisitions');
  assert.equal(entered, 100);
}

async function refusesWorkAfterStop(t: ContractFixture): Promise<void> {
  const { backend } = await t.connect();
  await backend.stop();
  await expectBackendError(backend.claim(t.claim()));
  await backend.stop();
  await t.expectFree();
}

async function namesItsNodes(t: ContractFixture): Promise<void> {
  const nodes = await t.backend.nodes();
  assert(nodes.length > 0, 'nodes() must return at least one node');
  for (const { node, role, state, latencyMs } of nodes) {
    assert(node !== '' && role !== '', 'each node must have a name and a role');
    assert(!/\/\/[^/]*@/.test(node), 'a node name must not contain credentials');
    assert.equal(state, 'up');
    assert(latencyMs === undefined || latencyMs >= 0);
  }
  const stopped = await t.connect();
  await stopped.backend.stop();
  assert(Array.isArray(await stopped.backend.nodes()), 'nodes() must resolve after stop()');
}

const definitions: (CaseDefinition | ModalDefinition)[] = [
  { id: 'free-key', title: 'grants a free key', runIn: grantsAFreeKey },
  {
    id: 'busy-key',
    title: 'returns a PendingClaim that names the holder of a held key',
    runIn: reportsHolder,
  },
  {
    id: 'no-trace',
    title: 'returns a PendingClaim for a held key, and stores nothing for a claim that does not queue',
    run: leavesNoTrace,
  },
  {
    id: 'released-key',
    title: 'grants a released key to the next caller immediately',
    runIn: isFreeAfterRelease,
  },
  {
    id: 'hostile-keys',
    title: 'distinguishes unusual keys and matches identical ones',
    run: keepsHostileKeysApart,
  },
  {
    id: 'long-keys',
    title: 'distinguishes keys and owners of maximum length',
    run: takesLongKeysAndOwners,
  },
  {
    id: 'list-prefix',
    title: 'lists the keys under a prefix, and no others',
    run: listsByPrefix,
  },
  {
    id: 'hundred-contenders',
    title: 'grants a key to 100 contenders, one at a time',
    run: serializesContenders,
  },
  { id: 'stop-twice', title: 'stops idempotently and rejects claims afterwards', run: refusesWorkAfterStop },
  { id: 'nodes', title: 'lists its nodes without credentials', run: namesItsNodes },
];

export const basics = cases('basics', definitions);
