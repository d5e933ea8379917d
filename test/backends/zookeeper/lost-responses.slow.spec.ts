import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { isGrant, type Grant, type LockBackend, type PendingClaim } from '../../../lib/spi/lock-backend.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { until } from '../../support/until.js';
import { isRelease, ticketOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { endSession } from '../../support/backends/zookeeper-admin.js';

let server: ZookeeperServer;
beforeAll(async () => {
  server = await ZookeeperServer.start();
});
afterAll(() => server.stop());

/** A node replacement starts like a release. */
const isReplacement = isRelease;

function granted(answer: Grant | PendingClaim): Grant {
  if (isGrant(answer)) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer.busy)}`);
}

describe('when the response is lost', () => {
  it('to an adoption, the next renewal succeeds', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [first, second] = [await fixture.client(), await fixture.client()];
    const grant = granted(await first.backend.claim(fixture.claim()));
    const { arrived } = second.proxy.loseReply(isReplacement);
    expect(await failureOf(second.backend.renew([grant]))).toMatchObject({ certainty: 'unknown' });
    await arrived;
    expect(await second.backend.renew([grant])).toEqual(['renewed']);
    expect(await second.backend.renew([grant])).toEqual(['renewed']);
    expect(await fixture.nodes()).toHaveLength(1);
    expect(await second.backend.release(grant)).toBe('released');
    expect(await fixture.nodes()).toEqual([]);
  });

  it('to an adoption that is never retried, the key is free after the TTL', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [first, second] = [await fixture.client(), await fixture.client()];
    const grant = granted(await first.backend.claim(fixture.claim({ ttlMs: 700 })));
    second.proxy.loseReply(isReplacement);
    await failureOf(second.backend.renew([grant]));
    expect(await fixture.nodes()).toHaveLength(1);
    await until(async () => (await fixture.nodes()).length === 0, 'the end of the lease');
  });

  it('to a renewal beyond the longest session, the lock stays held', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const longer = { ...grant, claim: { ...grant.claim, ttlMs: 600_000 } };
    proxy.loseReply(isReplacement);
    expect(await failureOf(backend.renew([longer]))).toMatchObject({ certainty: 'unknown' });
    expect(await backend.renew([longer])).toEqual(['renewed']);
    expect(await backend.release(longer)).toBe('released');
    expect(await fixture.nodes()).toEqual([]);
  });

  it.each([
    ['a new session', 50_000],
    ['the first session', 29_000],
  ])('to an extension that moves a lock into %s, it is renewed with its former TTL', async (_, ttlMs) => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim({ ttlMs: 10_000 })));
    const longer = { ...grant, claim: { ...grant.claim, ttlMs } };
    proxy.loseReply(isReplacement);
    expect(await failureOf(backend.renew([longer]))).toMatchObject({ certainty: 'unknown' });
    for (let nth = 0; nth < 2; nth++) expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(await backend.release(grant)).toBe('released');
    expect(await fixture.nodes()).toEqual([]);
  });

  it('to a claim that expires before its retry, the cleanup leaves the node of the retry', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [{ backend, proxy }, rival] = [await fixture.client(), await fixture.client()];
    const claim = fixture.claim({ ttlMs: 30_000, queue: true });
    proxy.loseReply(([name]) => name === 'create');
    // The cleanup begins with a transaction, and then lists the nodes of the claim.
    const cleanup = proxy.holdReply(([name]) => name === 'multi');
    expect(await failureOf(backend.claim(claim))).toMatchObject({ certainty: 'unknown' });
    await rival.backend.evict(fixture.key);
    await cleanup.arrived;

    const retry = backend.claim(claim);
    await nextTurn();
    cleanup.release();
    const grant = granted(await retry);

    // Each is a round trip in the same session, so the requests of the cleanup have ended after them.
    for (let nth = 0; nth < 3; nth++) expect(await backend.renew([grant])).toEqual(['renewed']);
    expect(isGrant(await rival.backend.claim(fixture.claim()))).toBe(false);
  });

  it('to a claim beyond the longest session, its lease counts from the retry', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim({ ttlMs: 600_000 });
    proxy.loseReply(isReplacement);
    expect(await failureOf(backend.claim(claim))).toMatchObject({ certainty: 'unknown' });
    await sleep(500);
    const { sentAtMs } = granted(await backend.claim(claim));
    const snapshot = await backend.inspect(fixture.key);
    const heldMs = fixture.clock.now() - sentAtMs;
    // The holder uses its own clock, so the server must not expire the lock earlier.
    expect(snapshot!.holders[0]!.expiresInMs).toBeGreaterThanOrEqual(claim.ttlMs - heldMs);
  });

  it('to a claim beyond the longest session and the session ends, the node is found again', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim({ ttlMs: 600_000, queue: true });
    proxy.loseReply(isReplacement);
    await failureOf(backend.claim(claim));
    await endSession(server.port, ticketOn(proxy));
    await until(async () => {
      const answer = await backend.claim(claim).catch(() => undefined);
      return answer !== undefined && isGrant(answer);
    }, 'the grant');
    expect(await fixture.nodes()).toHaveLength(1);
    await backend.abandon(claim);
    expect(await fixture.nodes()).toEqual([]);
  });

  it('to the creation of a key node, later key nodes are still deleted when empty', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    proxy.loseReply(([name]) => name === 'container');
    expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ certainty: 'unknown' });
    const asked: string[] = [];
    proxy.holdReply((words) => {
      asked.push(words.join(' '));
      return false;
    });
    await backend.claim(fixture.claim({ key: 'fixture:next' }));
    expect(asked).toContain('container /interlock/fixture:next');
  });

  it('to every container probe at startup, the last client deletes the key node', async () => {
    await using fixture = new ZookeeperFixture(server);
    const wire = await fixture.proxy();
    const loseContainer = (): Promise<void> => wire.loseReply(([name]) => name === 'container').arrived;
    void loseContainer().then(loseContainer);
    const { backend } = await fixture.start(zookeeper(`127.0.0.1:${wire.port}`));
    const [first, second] = [1, 2].map(() => fixture.claim({ key: 'fixture:plain', mode: 'shared' }));
    const grants = [granted(await backend.claim(first!)), granted(await backend.claim(second!))];
    const isThere = async (): Promise<boolean> =>
      (await server.paths('/interlock')).includes('/interlock/fixture:plain');
    await backend.release(grants[0]!);
    expect(await isThere()).toBe(true);
    await backend.release(grants[1]!);
    expect(await isThere()).toBe(false);
    granted(await backend.claim(first!));
  });
});

describe('when another session replaces the node between a read and its write', () => {
  /** Runs `operation` on a client that must look the node up, while another session takes the lock over. */
  async function race<T>(
    fixture: ZookeeperFixture,
    operation: (backend: LockBackend, grant: Grant) => Promise<T>,
  ) {
    const [holder, late, { backend, proxy }] = [
      await fixture.client(),
      await fixture.client(),
      await fixture.client(),
    ];
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const read = proxy.holdReply(([name]) => name === 'children');
    const result = operation(backend, grant);
    await read.arrived;
    expect(await late.backend.renew([grant])).toEqual(['renewed']);
    read.release();
    return result;
  }

  it.each([0, 60_000])('a release that lingers for %i ms succeeds', async (lingerMs) => {
    await using fixture = new ZookeeperFixture(server);
    expect(await race(fixture, (backend, grant) => backend.release(grant, lingerMs))).toBe('released');
    expect(await fixture.nodes()).toEqual(lingerMs === 0 ? [] : [expect.stringContaining('/lx-')]);
  });

  it('a simultaneous adoption is refused', async () => {
    await using fixture = new ZookeeperFixture(server);
    expect(await race(fixture, (backend, grant) => backend.renew([grant]))).toEqual(['gone']);
    expect(await fixture.nodes()).toHaveLength(1);
  });
});
