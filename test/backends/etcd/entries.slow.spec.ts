import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { EtcdClient } from '../../../lib/backends/etcd/client/etcd-client.js';
import { EtcdFailure } from '../../../lib/backends/etcd/client/etcd-failure.js';
import type { Operation } from '../../../lib/backends/etcd/client/messages.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { isClaim } from '../../support/network/etcd-protocol.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { EtcdFixture } from '../../support/backends/etcd-fixture.js';
import { busy, failureOf, granted, until } from '../../support/backends/redis-fixture.js';

let server: EtcdServer;
beforeAll(async () => {
  server = await EtcdServer.start();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => server.stop());

/** Records the transactions of all clients. */
function recordTransactions() {
  const { mock } = jest.spyOn(EtcdClient.prototype, 'txn');
  return {
    names: () => new Set(mock.calls.flatMap(([{ success }]) => success[0]?.requestPut?.key ?? [])),
    /** Returns a function that replays the deletions so far, as if they had been delayed. */
    removals: () =>
      mock.calls.flatMap(([request], nth) =>
        request.success.some(({ requestDeleteRange }) => requestDeleteRange)
          ? () => (mock.contexts[nth] as EtcdClient).txn(request)
          : [],
      ),
  };
}

async function lockOften(fixture: EtcdFixture, backend: LockBackend): Promise<void> {
  for (let nth = 0; nth < 10; nth++) await backend.release(await granted(backend, fixture.claim()));
}

describe('reused entry names', () => {
  it('stay at two per process across acquisitions, handoffs, rejections and abandonments', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const heard = recordTransactions();
    await lockOften(fixture, backend);
    let grant = await granted(backend, fixture.claim());
    for (let nth = 0; nth < 5; nth++) {
      await busy(backend, fixture.claim());
      const impatient = fixture.claim({ queue: true });
      await busy(backend, impatient);
      await backend.abandon(impatient);
      [, grant] = await Promise.all([
        backend.release(grant, 0, true),
        granted(backend, fixture.claim({ queue: true })),
      ]);
    }
    expect(heard.names().size).toBe(2);
  });

  it('do not let a delayed release end the lock of a later owner', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const heard = recordTransactions();
    const lost = fixture.claim();
    proxy.loseReply(isClaim);
    await failureOf(backend.claim(lost));
    await backend.abandon(lost);
    await lockOften(fixture, backend);
    const late = heard.removals();
    const grant = await granted(backend, fixture.claim());
    for (const arrive of late) await arrive();
    expect(late).toHaveLength(11);
    expect(await backend.renew([grant])).toEqual(['renewed']);
  });

  it('give an owner on another client its existing entry and no duplicate', async () => {
    await using fixture = new EtcdFixture(server);
    const [one, other] = [await fixture.client(), await fixture.client()];
    const claim = fixture.claim({ queue: true });
    const { fence } = await granted(one.backend, claim);
    const again = await granted(other.backend, claim);
    expect([again.fence, await fixture.owners()]).toEqual([fence, [claim.owner]]);
    expect(await other.backend.release(again)).toBe('released');
    expect(await fixture.owners()).toEqual([]);
  });
});

describe('an applied request is not reported as denied when a follow-up is rejected:', () => {
  function refuseAfter(operation: keyof Operation): void {
    const { txn } = EtcdClient.prototype;
    let isDone = false;
    jest.spyOn(EtcdClient.prototype, 'txn').mockImplementation(function (this: EtcdClient, request) {
      if (isDone) return Promise.reject(new EtcdFailure('refused', true, false));
      isDone = request.success.some((one) => operation in one);
      return txn.call(this, request);
    });
  }

  it('a release whose first response was lost', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim();
    proxy.loseReply(isClaim);
    await failureOf(backend.claim(claim));
    const grant = await granted(backend, claim);
    refuseAfter('requestDeleteRange');
    expect(await backend.release(grant)).toBe('released');
  });

  it('a claim that joined a queue but cannot read all of it', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    for (let nth = 0; nth < 9; nth++) await server.put(`interlock/${fixture.key}/stray${nth}`, 'x');
    const claim = fixture.claim({ queue: true });
    refuseAfter('requestPut');
    expect(await failureOf(backend.claim(claim))).toMatchObject({ certainty: 'unknown' });
  });
});

describe('the fast path for uncontended keys', () => {
  it.each([true, false])('costs one extra request on the first busy key (waiting: %s)', async (queue) => {
    await using fixture = new EtcdFixture(server);
    const [{ backend, proxy }, other] = [await fixture.client(), await fixture.client()];
    await lockOften(fixture, backend);
    await granted(other.backend, fixture.claim());
    const before = proxy.commands;
    await busy(backend, fixture.claim({ queue }));
    expect(proxy.commands - before).toBe(2);
    await busy(backend, fixture.claim());
    expect(proxy.commands - before).toBe(3);
    expect(await fixture.owners()).toHaveLength(queue ? 2 : 1);
  });

  it('recovers a lock whose response was lost', async () => {
    await using fixture = new EtcdFixture(server);
    const { backend, proxy } = await fixture.client();
    await lockOften(fixture, backend);
    const claim = fixture.claim();
    proxy.loseReply(isClaim);
    await failureOf(backend.claim(claim));
    await granted(backend, claim);
    expect(await fixture.owners()).toEqual([claim.owner]);
  });
});

describe('the entry of an expired lock', () => {
  it.each([
    ['in one step when it is as it was', false, 1],
    ['in two when somebody has written it anew meanwhile', true, 2],
  ])('is removed %s', async (_how, isTouched, steps) => {
    await using fixture = new EtcdFixture(server);
    const { backend } = await fixture.client();
    const { mock } = jest.spyOn(EtcdClient.prototype, 'txn');
    const heard = recordTransactions();
    await granted(backend, fixture.claim({ ttlMs: 1_000 }));
    const key = [...heard.names()].find((name) => name.includes(fixture.key)) ?? '';
    const touch = { requestPut: { key, ignoreLease: true, ignoreValue: true } };
    if (isTouched) await (mock.contexts[0] as EtcdClient).txn({ success: [touch] });
    await until(async () => (await fixture.entries()).length === 0, 'the end of the lock');
    expect(heard.removals()).toHaveLength(steps);
  });
});
