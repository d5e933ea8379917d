import assert from 'node:assert/strict';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockService } from '../../../lib/locks/lock.service.js';
import { BackendError } from '../../../lib/spi/backend-error.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import {
  NODE_TIMEOUT_MS,
  SimulatedQuorum,
  type SimulatedClient,
} from '../../support/backends/simulated-quorum.js';

const KEY = 'app:seat';
const TTL_MS = 10_000;

let clock: ManualClock;
let quorum: SimulatedQuorum;
let client: SimulatedClient;
let owners = 0;

beforeEach(async () => {
  clock = new ManualClock();
  quorum = new SimulatedQuorum(clock);
  client = await quorum.connect();
});

function claimOf(given: Partial<Claim> = {}): Claim {
  const owner = `owner-${++owners}`;
  return { key: KEY, owner, mode: 'exclusive', take: 1, of: 1, ttlMs: TTL_MS, queue: false, ...given };
}

async function granted(backend: LockBackend, claim = claimOf()): Promise<Grant> {
  const answer = await backend.claim(claim);
  assert(isGrant(answer), 'it is granted');
  return answer;
}

async function refused(backend: LockBackend, claim = claimOf()): Promise<void> {
  assert(!isGrant(await backend.claim(claim)), 'it is not granted');
}

/** Node numbers start at 1. */
function set(
  numbers: readonly number[],
  change: (link: SimulatedClient['connections'][number]) => void,
): void {
  for (const number of numbers) change(client.connections[number - 1]!);
}

/** Acquires with a bare majority while nodes 4 and 5 are temporarily unreachable. */
async function grantedByThree(): Promise<Grant> {
  set([4, 5], (link) => (link.isDown = true));
  const grant = await granted(client.backend);
  set([4, 5], (link) => (link.isDown = false));
  return grant;
}

const holders = (): (string | undefined)[] => quorum.nodes.map((node) => node.holderOf(KEY));

it('forceRelease frees a key whose holder a dead node hides', async () => {
  await grantedByThree();
  const { backend, connections } = await quorum.connect();
  const locks = new LockService(backend, { prefix: 'app', clock });
  connections[0]!.isDown = true;
  await expect(backend.inspect(KEY)).rejects.toThrow(/determine the holder/);
  expect(await locks.forceRelease('seat')).toBe(true);
  expect(holders().slice(1)).toEqual(Array(4).fill(undefined));
  await locks.onApplicationShutdown();
});

describe('a holder', () => {
  it.each([
    { renewed: [1], down: [], freeInMs: 4_000 },
    { renewed: [1, 2], down: [], freeInMs: 4_000 },
    { renewed: [1, 2, 3], down: [], freeInMs: TTL_MS },
    { renewed: [1, 2], down: [4, 5], freeInMs: TTL_MS },
  ])(
    'last renewed on nodes $renewed blocks waiters until a majority is free, with $down unreachable',
    async ({ renewed, down, freeInMs }) => {
      const grant = await granted(client.backend);
      await clock.advance(6_000);
      set(
        [1, 2, 3, 4, 5].filter((number) => !renewed.includes(number)),
        (link) => (link.isDown = true),
      );
      await client.backend.renew([grant]).catch(() => undefined);
      client = await quorum.connect();
      set(down, (link) => (link.isDown = true));
      const sinceMs = clock.now();
      for (let asked = 1; ; asked++) {
        const answer = await client.backend.claim(claimOf());
        if (isGrant(answer)) break;
        expect(asked).toBeLessThan(3);
        await clock.advance(answer.busy.expiresInMs!);
      }
      expect(clock.now() - sinceMs).toBe(freeInMs);
    },
  );

  it('with three votes of five survives the loss of one once it has been renewed', async () => {
    const grant = await grantedByThree();
    expect(await client.backend.renew([grant])).toEqual(['renewed']);
    expect(holders()).toEqual(Array(5).fill(grant.claim.owner));
    quorum.nodes[0]!.restartEmpty(30_000);
    expect(await client.backend.renew([grant])).toEqual(['renewed']);
    await refused((await quorum.connect()).backend);
  });

  it("regains a returning node's vote despite an abandoned attempt there", async () => {
    const grant = await grantedByThree();
    const { backend, connections } = await quorum.connect();
    // Lets it learn the node clocks.
    await granted(backend, claimOf({ key: 'app:other' }));
    await clock.advance(1);
    for (const link of connections) link.holdResponses();
    const claim = claimOf({ queue: true });
    void backend.claim(claim);
    void backend.abandon(claim);
    for (const link of connections) link.releaseResponses();
    await clock.advance(100);
    expect(await client.backend.renew([grant])).toEqual(['renewed']);
    expect(holders()).toEqual(Array(5).fill(grant.claim.owner));
  });

  it('learns that it lost its bare majority before the next grant', async () => {
    const grant = await grantedByThree();
    quorum.nodes[0]!.restartEmpty(30_000);
    const other = await quorum.connect();
    await expect(other.backend.claim(claimOf())).resolves.not.toHaveProperty('fence');
    expect(await client.backend.renew([grant])).toEqual(['gone']);
    // a failed renewal is final
    expect(await client.backend.renew([grant])).toEqual(['gone']);
  });

  it('is not revived by a renewal after expiry, even if all nodes are free', async () => {
    const grant = await granted(client.backend);
    await clock.advance(TTL_MS + 1);
    expect(await client.backend.renew([grant])).toEqual(['gone']);
    expect(holders()).toEqual(Array(5).fill(undefined));
    expect(await client.backend.renew([grant])).toEqual(['gone']);
  });

  it('gets an unknown outcome, not a loss, while a majority is unresponsive', async () => {
    const grant = await granted(client.backend);
    set([1, 2, 3], (link) => link.freeze());
    const renewed = client.backend.renew([grant]);
    await clock.advance(NODE_TIMEOUT_MS);
    expect(await renewed).toEqual(['unknown']);
    set([1, 2, 3], (link) => link.thaw());
    expect(await client.backend.renew([grant])).toEqual(['renewed']);
  });

  it('is renewed without waiting for a minority that hangs', async () => {
    const grant = await grantedByThree();
    set([5], (link) => link.freeze());
    const notified = jest.fn();
    void client.backend.renew([grant]).then(notified);
    await clock.settle();
    expect(notified).toHaveBeenCalledWith(['renewed']);
    set([5], (link) => link.thaw());
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(grant.claim.owner));
  });

  it('gets no vote back from a renewal during which it was released', async () => {
    const grant = await grantedByThree();
    set([5], (link) => link.freeze());
    const renewed = client.backend.renew([grant]);
    expect(await client.backend.release(grant)).toBe('released');
    await clock.advance(NODE_TIMEOUT_MS);
    await renewed;
    set([5], (link) => link.thaw());
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(undefined));
  });

  it('gets "gone" immediately when releasing an expired lock', async () => {
    const grant = await granted(client.backend);
    await clock.advance(TTL_MS + 1);
    expect(await client.backend.release(grant)).toBe('gone');
  });

  it('regains no vote after an eviction, however late that reaches the other nodes', async () => {
    const grant = await granted(client.backend);
    const { backend, connections } = await quorum.connect();
    for (const link of connections) link.freeze();
    const evicted = backend.evict(KEY);
    for (const link of connections) {
      link.thaw();
      await clock.settle();
      await client.backend.renew([grant]);
    }
    expect(await evicted).toBe(true);
    expect(await client.backend.renew([grant])).toEqual(['gone']);
  });

  it('regains no vote on nodes with a higher fencing token', async () => {
    const grant = await grantedByThree();
    await clock.advance(10);
    // All nodes but one silently lose it.
    for (const node of quorum.nodes.slice(1)) node.restartEmpty(0);
    const other = await quorum.connect();
    const later = await granted(other.backend);
    expect(later.fence).toBeGreaterThan(grant.fence);
    await other.backend.release(later);
    expect(await client.backend.renew([grant])).toEqual(['gone']);
    // Simulates a long-delayed vote.
    for (const link of client.connections) link.restore(grant);
    expect(await client.backend.renew([grant])).toEqual(['gone']);
  });
});

describe('a release', () => {
  const setDown = (numbers: readonly number[]): void =>
    client.connections.forEach((link, index) => (link.isDown = numbers.includes(index + 1)));
  const release = (grant: Grant, lingerMs = 0): Promise<string> =>
    client.backend.release(grant, lingerMs).catch(() => 'unknown');

  /** Evicts the holder on nodes 3 to 5, where another process then acquires and releases the lock. */
  async function displace(): Promise<void> {
    const { backend, connections } = await quorum.connect();
    for (const link of connections.slice(0, 2)) link.isDown = true;
    await backend.evict(KEY);
    await clock.advance(1);
    await backend.release(await granted(backend));
  }

  it('counts a node that has never voted in place of an unreachable voter', async () => {
    const grant = await grantedByThree();
    setDown([1, 2]);
    expect(await release(grant)).toBe('released');
  });

  it('has an unknown outcome without fencing, because no token shows what such a node has seen', async () => {
    client = await quorum.connect(false);
    const grant = await grantedByThree();
    setDown([1]);
    expect(await release(grant)).toBe('unknown');
  });

  it('lingers on a majority although some voters are unreachable', async () => {
    const grant = await grantedByThree();
    setDown([1, 2]);
    expect(await release(grant, 60_000)).toBe('released');
    expect(holders().slice(2)).toEqual(Array(3).fill(`|${grant.claim.owner}`));
  });

  it('is not confirmed while only a minority can linger', async () => {
    const grant = await grantedByThree();
    for (const link of client.connections.slice(3))
      await link.vote({ claim: claimOf(), round: '1' }, undefined);
    setDown([1]);
    expect(await release(grant, 60_000)).toBe('unknown');
    setDown([]);
    expect(await release(grant, 60_000)).toBe('released');
  });

  it('is not confirmed by an entry that has been cleared since an earlier attempt', async () => {
    const grant = await granted(client.backend);
    setDown([3, 4, 5]);
    expect(await release(grant, 60_000)).toBe('unknown');
    quorum.nodes[0]!.evict(KEY);
    setDown([4, 5]);
    expect(await release(grant, 60_000)).toBe('unknown');
  });

  it('does not hide a forced release while one of its nodes is unreachable', async () => {
    const grant = await granted(client.backend);
    await displace();
    setDown([5]);
    expect(await release(grant)).toBe('unknown');
    setDown([]);
    expect(await release(grant)).toBe('gone');
  });

  it('counts the votes that an earlier attempt has removed', async () => {
    const grant = await grantedByThree();
    setDown([2, 3, 4, 5]);
    expect(await release(grant)).toBe('unknown');
    setDown([]);
    expect(await release(grant)).toBe('released');
  });

  it('reports no loss if an entry that an earlier attempt has left is gone', async () => {
    const grant = await grantedByThree();
    for (const link of client.connections.slice(3))
      await link.vote({ claim: claimOf(), round: '1' }, undefined);
    setDown([2, 3]);
    expect(await release(grant, 100)).toBe('unknown');
    quorum.nodes[0]!.evict(KEY);
    setDown([]);
    expect(await release(grant, 50)).toBe('unknown');
    expect(await release(grant, 0)).toBe('released');
  });

  it.each([
    { what: 'counts the vote of a node in quarantine at first', isRetry: false, verdict: 'released' },
    { what: 'counts it towards neither verdict on a retry', isRetry: true, verdict: 'unknown' },
  ])('$what', async ({ isRetry, verdict }) => {
    const grant = await grantedByThree();
    for (const link of client.connections.slice(3))
      await link.vote({ claim: claimOf(), round: '1' }, undefined);
    setDown([1, 2, 3, 4, 5]);
    if (isRetry) await release(grant);
    quorum.nodes[0]!.abstainsUntilMs = Infinity;
    setDown([]);
    expect(await release(grant)).toBe(verdict);
  });
});

describe('a new holder', () => {
  const queuedOn = ({ owner }: Claim): boolean[] => quorum.nodes.map((node) => node.isQueued(KEY, owner));
  const NOWHERE = Array(5).fill(false);

  it.each([
    { when: 'before', rivalOn: [0, 1] },
    { when: 'after', rivalOn: [3, 4] },
  ])('leaves the queue of a node that has refused it $when the grant', async ({ rivalOn }) => {
    for (const index of rivalOn)
      await client.connections[index]!.vote({ claim: claimOf(), round: '1' }, undefined);
    // Lets it learn the node clocks.
    await granted(client.backend, claimOf({ key: 'app:other' }));
    const { claim } = await granted(client.backend, claimOf({ queue: true }));
    expect(queuedOn(claim).filter(Boolean)).toHaveLength(2);
    await clock.advance(10);
    expect(queuedOn(claim)).toEqual(NOWHERE);
  });

  it.each([
    { when: 'before', index: 0 },
    { when: 'after', index: 4 },
  ])('leaves the queue of a node whose refusal is lost $when the grant', async ({ index }) => {
    const link = client.connections[index]!;
    await link.vote({ claim: claimOf(), round: '1' }, undefined);
    const vote = link.vote.bind(link);
    jest.spyOn(link, 'vote').mockImplementationOnce((attempt, ticket) => {
      void vote(attempt, ticket);
      return Promise.reject(new BackendError('the connection broke', 'unknown'));
    });
    const { claim } = await granted(client.backend, claimOf({ queue: true }));
    expect(queuedOn(claim)[index]).toBe(true);
    await clock.advance(10);
    expect(queuedOn(claim)).toEqual(NOWHERE);
  });

  it('leaves the queue that it has joined in an attempt without a quorum', async () => {
    await client.connections[4]!.vote({ claim: claimOf(), round: '1' }, undefined);
    const claim = claimOf({ queue: true });
    set([1, 2, 3], (link) => (link.isDown = true));
    await expect(client.backend.claim(claim)).rejects.toThrow('3 of 5 nodes are needed');
    set([1, 2, 3, 5], (link) => (link.isDown = !link.isDown));
    await granted(client.backend, claim);
    set([5], (link) => (link.isDown = false));
    await clock.advance(10);
    expect(queuedOn(claim)).toEqual(NOWHERE);
  });

  /** Returns a waiter to which nodes 1 to 3 have handed off their votes. The release has not reached the others. */
  async function handedOffByThree() {
    const holder = await granted(client.backend);
    const { backend, connections, revalidated } = await quorum.connect();
    const claim = claimOf({ queue: true });
    const place = await backend.claim(claim);
    assert(!isGrant(place));
    place.onHint(() => undefined);
    await clock.advance(1);
    set([4, 5], (link) => link.freeze());
    await client.backend.release(holder);
    await clock.settle();
    return { claim, place, backend, connections, revalidated };
  }

  it('leaves the queues of the nodes that have not handed off their votes', async () => {
    const { claim, place } = await handedOffByThree();
    assert(place.takeOver?.());
    await clock.advance(10);
    expect(queuedOn(claim)).toEqual(NOWHERE);
  });

  it('leaves the queue of a node that its winning attempt has not reached', async () => {
    const { claim, place, connections } = await handedOffByThree();
    connections[4]!.isDown = true;
    assert(isGrant(await place.retry()));
    connections[4]!.isDown = false;
    await clock.advance(10);
    expect(queuedOn(claim)).toEqual(NOWHERE);
  });

  it.each([
    { by: 'a handoff', delayMs: 1 },
    { by: 'a handoff', delayMs: 300 },
    { by: 'a vote', delayMs: 1 },
    { by: 'a vote', delayMs: 300 },
  ])(
    'that has won by $by gets the votes which its predecessor releases $delayMs ms late',
    async ({ by, delayMs }) => {
      const { claim, place, backend, revalidated } = await handedOffByThree();
      const grant = by === 'a handoff' ? place.takeOver?.() : await place.retry();
      assert(grant && isGrant(grant));
      await clock.advance(delayMs);
      set([4, 5], (link) => link.thaw());
      await clock.advance(NODE_TIMEOUT_MS);
      // A revalidation scans all held locks, so one for each new holder would block the event loop in a burst.
      expect([holders(), revalidated]).toEqual([Array(5).fill(claim.owner), []]);
      for (const node of quorum.nodes.slice(0, 2)) node.restartEmpty(0);
      expect(await backend.renew([grant])).toEqual(['renewed']);
    },
  );

  it('gets no vote from a later holder, although the release of its predecessor has never arrived', async () => {
    const { claim, place, backend } = await handedOffByThree();
    const grant = place.takeOver?.();
    assert(grant);
    await clock.advance(10);
    const other = await quorum.connect();
    for (const link of other.connections.slice(0, 2)) link.isDown = true;
    await other.backend.evict(KEY);
    await clock.advance(100);
    await other.backend.release(await granted(other.backend));
    expect(holders()).toEqual([claim.owner, claim.owner, undefined, undefined, undefined]);
    expect(await backend.release(grant)).toBe('gone');
  });
});

describe('a claim', () => {
  it('fails and leaves no key if voting outlasts its TTL', async () => {
    const claim = claimOf({ ttlMs: 200 });
    set([1, 2, 3], (link) => link.freeze());
    const answer = client.backend.claim(claim).catch((error: Error) => error);
    await clock.advance(199);
    set([1, 2, 3], (link) => link.thaw());
    expect(await answer).toMatchObject({
      certainty: 'denied',
      message: expect.stringContaining('took 199 ms'),
    });
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(undefined));
  });

  it('fails if this process reads the votes after the TTL', async () => {
    const claim = claimOf({ ttlMs: 200 });
    set([1, 2, 3, 4, 5], (link) => link.holdResponses());
    const answer = client.backend.claim(claim).catch((error: Error) => error);
    clock.skip(5_000);
    set([1, 2, 3, 4, 5], (link) => link.releaseResponses());
    expect(await answer).toMatchObject({ certainty: 'denied' });
    expect(holders()).toEqual(Array(5).fill(undefined));
  });

  it('does not wait for a minority that hangs, nor leave a key on it', async () => {
    set([4, 5], (link) => link.freeze());
    const grant = await granted(client.backend);
    expect(await client.backend.release(grant)).toBe('released');
    set([4, 5], (link) => link.thaw());
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(undefined));
    await clock.advance(2 * NODE_TIMEOUT_MS);
    expect(clock.pendingTimers).toBe(0);
  });

  it('waits once for a node that hangs, where its vote would decide', async () => {
    const other = await quorum.connect();
    set([4, 5], (link) => link.freeze());
    // Two votes for another owner and one free: the paused nodes decide.
    const rival = claimOf();
    for (const link of other.connections.slice(0, 1))
      await link.vote({ claim: rival, round: '1' }, undefined);
    const first = client.backend.claim(claimOf());
    await clock.advance(NODE_TIMEOUT_MS);
    assert(!isGrant(await first));
    await refused(client.backend);
  });

  it('fails in bounded time, describing each node, if half are unavailable', async () => {
    set([1, 2], (link) => (link.isDown = true));
    set([3], (link) => link.freeze());
    const answer = client.backend.claim(claimOf()).catch((error: Error) => error);
    await clock.advance(NODE_TIMEOUT_MS);
    const failure = (await answer) as Error;
    expect(failure).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
    expect(failure.message).toBe(
      `Could not acquire ${KEY}: 3 of 5 nodes are needed. node-1: there is no connection; node-2: there is no connection; node-3: it did not respond within 250 ms; node-4: voted for it; node-5: voted for it.`,
    );
    set([3], (link) => link.thaw());
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(undefined));
  });

  it('fails without waiting again for unresponsive nodes, and says so', async () => {
    set([3, 4, 5], (link) => link.freeze());
    const first = client.backend.claim(claimOf()).catch((error: Error) => error);
    await clock.advance(NODE_TIMEOUT_MS);
    await first;
    set([3], (link) => link.thaw());
    await clock.settle();
    set([3], (link) => (link.isDown = true));
    await expect(client.backend.claim(claimOf())).rejects.toThrow(
      'node-3: there is no connection; node-4: it has been unresponsive; node-5: it has been unresponsive.',
    );
  });

  it('leaves no queue entry if it is denied for lack of a quorum, because the core will not abandon it', async () => {
    await granted(client.backend);
    const claim = claimOf({ queue: true });
    set([1, 2, 3], (link) => (link.isDown = true));
    await expect(client.backend.claim(claim)).rejects.toMatchObject({ certainty: 'denied' });
    expect(quorum.nodes.filter((node) => node.isQueued(KEY, claim.owner))).toEqual([]);
  });

  it('is not blocked by votes that it got before', async () => {
    const claim = claimOf({ queue: true });
    set([1, 2, 3], (link) => link.holdResponses());
    const lost = client.backend.claim(claim).catch((error: Error) => error);
    await clock.advance(NODE_TIMEOUT_MS);
    expect(await lost).toMatchObject({ certainty: 'unknown' });
    set([1, 2, 3], (link) => link.releaseResponses());
    const grant = await granted(client.backend, claim);
    expect(holders()).toEqual(Array(5).fill(claim.owner));
    expect(await client.backend.renew([grant])).toEqual(['renewed']);
  });

  it('resolves a split vote with one grant', async () => {
    const other = await quorum.connect();
    // Lets both learn the node clocks.
    for (const { backend } of [client, other])
      await backend.release(await granted(backend, claimOf({ key: 'app:other' })));
    set([5], (link) => (link.isDown = true));
    other.connections[4]!.isDown = true;
    // each reaches two nodes before the other
    set([3, 4], (link) => link.freeze());
    for (const link of other.connections.slice(0, 2)) link.freeze();
    const sinceMs = clock.now();
    const asked = [client, other].map(({ backend }, nth) =>
      backend.claim(claimOf({ queue: true, sinceMs: sinceMs - nth })),
    );
    for (const link of [...client.connections, ...other.connections]) link.thaw();
    const places = await Promise.all(asked);
    const notified = new Set<PendingClaim>();
    for (const place of places) {
      assert(!isGrant(place));
      expect(place.busy.holder).toBeUndefined();
      // should the messages get lost
      expect(place.busy.expiresInMs).toBeLessThanOrEqual(16);
      place.onHint(() => notified.add(place));
    }
    await clock.advance(5);
    const [first, second] = places as PendingClaim[];
    assert(first && second);
    expect([...notified]).toEqual([second]);
    assert(!isGrant(await first.retry()));
    assert(isGrant(await second.retry()));
  });
});

describe('a waiter', () => {
  /** Refused by all nodes, and listening. */
  async function waitBehind(
    holder: Grant,
  ): Promise<{ place: PendingClaim; links: SimulatedClient['connections'] }> {
    const { backend, connections } = await quorum.connect();
    const place = await backend.claim(claimOf({ queue: true }));
    assert(!isGrant(place), `${holder.claim.owner} has it`);
    place.onHint(() => undefined);
    return { place, links: connections };
  }

  it('receives the lock and a higher token by direct handoff', async () => {
    const grant = await granted(client.backend);
    const { place } = await waitBehind(grant);
    const heartbeatAtMs = clock.now();
    await clock.advance(100);
    await client.backend.release(grant);
    await clock.settle();
    const next = place.takeOver?.();
    expect(next).toMatchObject({ sentAtMs: heartbeatAtMs, cameAtMs: clock.now() });
    expect(next?.fence).toBeGreaterThan(grant.fence);
    expect(new Set(holders())).toEqual(new Set([next?.claim.owner]));
  });

  it("is not overtaken by a later caller in the holder's process", async () => {
    const grant = await granted(client.backend);
    const { place } = await waitBehind(grant);
    await clock.advance(5);
    const released = client.backend.release(grant, 0, true);
    const late = client.backend.claim(claimOf({ queue: true, sinceMs: clock.now() }));
    expect(await released).toBe('released');
    assert(!isGrant(await late));
    await clock.settle();
    expect(place.takeOver?.()?.fence).toBeGreaterThan(grant.fence);
  });

  it('is not overtaken by a process whose first attempt found the key busy and did not wait', async () => {
    const grant = await granted(client.backend);
    const early = claimOf({ queue: true });
    await refused((await quorum.connect()).backend, early);
    await clock.advance(100);
    const late = await quorum.connect();
    await refused(late.backend);
    await refused(late.backend, claimOf({ queue: true }));
    await client.backend.release(grant);
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(early.owner));
  });

  it('follows an earlier caller in that process whose request was sent later', async () => {
    const sinceMs = clock.now();
    const grant = await granted(client.backend);
    await clock.advance(5);
    const { place } = await waitBehind(grant);
    await clock.advance(5);
    const released = client.backend.release(grant, 0, true);
    const next = await granted(client.backend, claimOf({ queue: true, sinceMs }));
    expect(await released).toBe('released');
    expect(next.fence).toBeGreaterThan(grant.fence);
    assert(!isGrant(await place.retry()));
    await clock.advance(1);
    await client.backend.release(next);
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(place.takeOver?.()?.claim.owner));
  });

  it.each([
    { what: 'as it was claimed', ttlMs: TTL_MS },
    { what: 'that was extended', ttlMs: 2 * TTL_MS },
  ])(
    'is served after 100 ms even if the process that has a lock $what has a slow clock',
    async ({ ttlMs }) => {
      let grant = await granted(client.backend);
      for (const node of quorum.nodes) node.skewMs = 60_000;
      const { place } = await waitBehind(grant);
      let turns = 0;
      for (let next: Grant | PendingClaim = grant; isGrant(next) && turns < 20; turns++) {
        grant = { ...next, claim: { ...next.claim, ttlMs } };
        expect(await client.backend.renew([grant])).toEqual(['renewed']);
        assert(!isGrant(await place.retry()));
        await clock.advance(10);
        const released = client.backend.release(grant, 0, true);
        next = await client.backend.claim(claimOf({ queue: true, sinceMs: clock.now() }));
        await released;
        await clock.settle();
      }
      expect(turns).toBe(11);
      expect(place.takeOver?.()?.fence).toBeGreaterThan(grant.fence);
    },
  );

  it.each([
    { what: 'whose process saw a node clock that was temporarily ahead', ahead: 1, isSetBack: true },
    { what: 'though the clocks of all nodes were set forward meanwhile', ahead: 5 },
    { what: 'that arrived just after a burst', ahead: 0, crowdAtMs: 0 },
  ])('$what is not starved', async ({ ahead, isSetBack, crowdAtMs }) => {
    let grant = await granted(client.backend);
    const wrong = quorum.nodes.slice(0, ahead);
    for (const node of wrong) node.skewMs = 60_000;
    const { backend } = await quorum.connect();
    await granted(backend, claimOf({ key: 'app:other' }));
    if (isSetBack) for (const node of wrong) node.skewMs = 0;
    await clock.advance(5);
    const place = await backend.claim(claimOf({ queue: true, sinceMs: clock.now() }));
    assert(!isGrant(place));
    for (let turn = 1; ; turn++) {
      expect(turn).toBeLessThan(4);
      await clock.advance(50);
      const next = await client.backend.claim(claimOf({ queue: true, sinceMs: crowdAtMs ?? clock.now() }));
      assert(!isGrant(next));
      await clock.advance(50);
      await client.backend.release(grant);
      const answer = await next.retry();
      if (!isGrant(answer)) break;
      grant = answer;
      assert(!isGrant(await place.retry()));
    }
    assert(isGrant(await place.retry()));
  });

  it('stays queued if only a minority handed off its votes', async () => {
    const grant = await granted(client.backend);
    const { place } = await waitBehind(grant);
    set([1, 2, 3], (link) => link.freeze());
    void client.backend.release(grant);
    await clock.settle();
    expect(place.takeOver?.()).toBeUndefined();
    assert(!isGrant(await place.retry()));
    set([1, 2, 3], (link) => link.thaw());
    await clock.settle();
    assert(isGrant(await place.retry()));
  });

  it('ignores a handoff message that arrives after its lease expired', async () => {
    const grant = await granted(client.backend);
    const { place, links } = await waitBehind(grant);
    for (const link of links) link.holdMessages();
    await client.backend.release(grant);
    await clock.advance(TTL_MS + 1);
    await granted(client.backend);
    assert(!isGrant(await place.retry()));
    for (const link of links) link.releaseMessages();
    await clock.settle();
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('does not count withdrawn votes after a late response to an earlier attempt', async () => {
    const grant = await granted(client.backend);
    const { place, links } = await waitBehind(grant);
    for (const link of links) {
      link.holdResponses();
      link.holdMessages();
    }
    void place.retry();
    set([3, 4, 5], (link) => link.freeze());
    await clock.advance(1);
    void client.backend.release(grant);
    // The first request has timed out.
    const second = place.retry();
    await clock.advance(1);
    set([3], (link) => link.thaw());
    for (const link of links) link.releaseResponses();
    assert(!isGrant(await second));
    for (const link of links) link.releaseMessages();
    await clock.settle();
    expect(holders().slice(0, 2)).toEqual([undefined, undefined]);
    expect(place.takeOver?.()).toBeUndefined();
  });

  it('keeps a vote that arrives after the handoff', async () => {
    const grant = await granted(client.backend);
    const { place, links } = await waitBehind(grant);
    quorum.nodes[4]!.restartEmpty(0);
    links[4]!.holdResponses();
    assert(!isGrant(await place.retry()));
    await clock.advance(1);
    await client.backend.release(grant);
    await clock.settle();
    const next = place.takeOver?.();
    assert(next);
    links[4]!.releaseResponses();
    await clock.settle();
    expect(holders()).toEqual(Array(5).fill(next.claim.owner));
  });

  it('is not starved by a process that never saw the fastest node clock', async () => {
    quorum.nodes[0]!.skewMs = 60_000;
    const other = await quorum.connect();
    other.connections[0]!.isDown = true;
    await granted(other.backend, claimOf({ key: 'app:other' }));
    other.connections[0]!.isDown = false;
    // it is given the lock once
    const before = await granted(client.backend);
    const place = await other.backend.claim(claimOf({ queue: true }));
    assert(!isGrant(place));
    place.onHint(() => undefined);
    await clock.advance(1);
    await client.backend.release(before);
    await clock.settle();
    const taken = place.takeOver?.();
    assert(taken);
    await clock.advance(1);
    await other.backend.release(taken);

    const holder = await granted(client.backend);
    const first = claimOf({ queue: true });
    assert(!isGrant(await client.backend.claim(first)));
    await clock.advance(100);
    assert(!isGrant(await other.backend.claim(claimOf({ queue: true }))));
    await client.backend.release(holder);
    expect(holders()).toEqual(Array(5).fill(first.owner));
  });

  it('asks the nodes if its last heartbeat is too old to leave enough of the lease', async () => {
    const grant = await granted(client.backend);
    const { place } = await waitBehind(grant);
    await clock.advance(TTL_MS / 2 + 1);
    await client.backend.release(grant);
    await clock.settle();
    expect(place.takeOver?.()).toBeUndefined();
    assert(isGrant(await place.retry()));
  });
});

describe('a fencing token', () => {
  it('increases after a node that stored the last one restarts empty', async () => {
    let last = 0n;
    for (let n = 0; n < 50; n++) {
      const grant = await granted(client.backend);
      expect(grant.fence).toBeGreaterThan(last);
      last = grant.fence;
      await client.backend.release(grant);
      quorum.nodes[n % 5]!.restartEmpty(0);
    }
  });

  it('is not reused if a vote arrives after it was chosen', async () => {
    // Nodes 1 to 3 vote for it; the request to node 4 is delayed.
    set([4, 5], (link) => link.freeze());
    set([1, 2, 3], (link) => link.holdResponses());
    const slow = client.backend.claim(claimOf());
    // Node 3 loses its vote, and nodes 3 to 5 grant the lock to another owner.
    quorum.nodes[2]!.restartEmpty(0);
    quorum.nodes[3]!.skewMs = 60_000;
    const other = await quorum.connect();
    const between = await granted(other.backend);
    await other.backend.release(between);
    set([1, 2, 3], (link) => link.releaseResponses());
    await clock.settle();
    set([4, 5], (link) => link.thaw());
    const answer = await slow;
    assert(isGrant(answer));
    expect(answer.fence).toBeGreaterThan(between.fence);
  });
});
