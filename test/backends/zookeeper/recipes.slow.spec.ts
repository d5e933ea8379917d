import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  create,
  getChildren,
  getData,
  remove,
  setData,
  OPEN_ACL,
} from '../../../lib/backends/zookeeper/client/requests.js';
import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import { Locks } from '../../../lib/core/locks.js';
import {
  isGrant,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
  type RenewOutcome,
} from '../../../lib/spi/lock-backend.js';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { failureOf } from '../../support/apps/guarded-app.js';
import { until } from '../../support/until.js';
import { isClaim, ticketOn } from '../../support/network/zookeeper-protocol.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { endSession, ZookeeperAdmin } from '../../support/backends/zookeeper-admin.js';

let server: ZookeeperServer;
beforeAll(async () => {
  server = await ZookeeperServer.start();
});
afterAll(() => server.stop());

function granted(answer: Grant | PendingClaim): Grant {
  if (isGrant(answer)) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer.busy)}`);
}

function waiting(answer: Grant | PendingClaim): PendingClaim {
  if (isGrant(answer)) throw new Error(`it was granted ${answer.fence}`);
  return answer;
}

const listen = (place: PendingClaim): Promise<void> =>
  new Promise((resolve) => {
    place.onHint(resolve);
  });

describe('a connection that breaks', () => {
  it('after a create leaves one node, with which the retry acquires', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim();
    const { arrived } = proxy.loseReply(isClaim);
    const lost = failureOf(backend.claim(claim));
    await arrived;
    expect(await lost).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
    const nodes = await fixture.nodes();
    expect(nodes).toHaveLength(1);
    granted(await backend.claim(claim));
    expect(await fixture.nodes()).toEqual(nodes);
  });

  it('and recovers within the timeout keeps the lock, fencing token and queue position', async () => {
    await using fixture = new ZookeeperFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const claim = fixture.claim();
    const grant = granted(await holder.backend.claim(claim));
    const place = waiting(await waiter.backend.claim(fixture.claim({ queue: true })));
    const behind = waiting(await holder.backend.claim(fixture.claim({ queue: true })));
    const before = await fixture.nodes();
    for (const { proxy } of [holder, waiter]) proxy.cut();
    await until(async () => (await renewed(holder.backend, grant)) === 'renewed', 'the renewal');
    expect(granted(await holder.backend.claim(claim)).fence).toBe(grant.fence);
    expect(waiting(await place.retry()).busy).toMatchObject({ holder: claim.owner, ahead: 0 });
    expect(waiting(await behind.retry()).busy).toMatchObject({ ahead: 1 });
    expect(await fixture.nodes()).toEqual(before);
    await until(() => holder.doubts.length > 0, 'what is held is looked after at once');
  });

  it('is authenticated again on reconnection', async () => {
    await using fixture = new ZookeeperFixture(server);
    const login = { username: 'locks', password: 'secret' };
    const { backend, proxy } = await fixture.client(login);
    const key = 'private:key';
    const grant = granted(await backend.claim(fixture.claim({ key, ttlMs: 10_000 })));
    proxy.cut();
    await until(async () => (await renewed(backend, grant)) === 'renewed', 'the renewal');
    expect(await backend.release(grant)).toBe('released');
    granted(await backend.claim(fixture.claim({ key, ttlMs: 10_000 })));
  });

  it('during a release recovers, and the process can lock again', async () => {
    await using fixture = new ZookeeperFixture(server);
    const wire = await fixture.proxy();
    const backend = zookeeper(`127.0.0.1:${wire.port}`);
    const locks = new Locks(backend, { prefix: 'good', ttl: '20s', callTimeout: 700 });
    const lease = await locks.acquire('k');
    await wire.refuse();
    expect(await failureOf(lease.release())).toMatchObject({ name: 'LockUnavailableError' });
    await wire.accept();
    const again = await locks.acquire('k', { wait: '5s' });
    expect(again.fence).toBeGreaterThan(lease.fence);
    await again.release();
    expect(await fixture.nodes('good:k')).toEqual([]);
    await locks.stop();
  });

  it('silently is reported to the holder before the next waiter acquires', async () => {
    await using fixture = new ZookeeperFixture(server);
    const wire = await fixture.proxy();
    const settings = { prefix: 'silent', ttl: '1500ms' } as const;
    const cutOff = new Locks(zookeeper(`127.0.0.1:${wire.port}`), settings);
    const other = new Locks(zookeeper(server.url), settings);
    const lease = await cutOff.acquire('k');
    let notifiedAtMs = Infinity;
    lease.signal.addEventListener('abort', () => (notifiedAtMs = performance.now()));
    wire.pause();
    const next = await other.acquire('k', { wait: '10s' });
    expect(notifiedAtMs).toBeLessThan(performance.now());
    expect(lease.signal.aborted).toBe(true);
    expect(next.fence).toBeGreaterThan(lease.fence);
    wire.resume();
    await next.release();
    await Promise.all([cutOff.stop(), other.stop()]);
  });
});

describe('a session that ends', () => {
  it('during a process pause deletes its node', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const claim = fixture.claim({ ttlMs: 400 });
    const grant = granted(await backend.claim(claim));
    const endMs = performance.now() + 1_200;
    while (performance.now() < endMs);
    await until(async () => (await renewed(backend, grant)) === 'gone', 'the loss');
    expect(granted(await backend.claim(fixture.claim({ ttlMs: 400 }))).fence).toBeGreaterThan(grant.fence);
  });

  it('rejects pending calls, notifies holders and is replaced', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy, doubts } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const place = waiting(await backend.claim(fixture.claim({ queue: true })));
    const hint = listen(place);
    await endSession(server.port, ticketOn(proxy));
    const calls = [
      backend.renew([grant]),
      backend.inspect(fixture.key),
      backend.claim(fixture.claim({ key: 'fixture:2' })),
    ];
    await Promise.allSettled(calls);
    await hint;
    await until(() => doubts.includes(undefined), 'a doubt about all that was held');
    await until(async () => (await renewed(backend, grant)) === 'gone', 'the loss');
    expect(granted(await place.retry()).fence).toBeGreaterThan(grant.fence);
  });

  it('does not expire under heavy incoming traffic', async () => {
    await using fixture = new ZookeeperFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const grant = granted(await holder.backend.claim(fixture.claim({ ttlMs: 10_000 })));
    waiting(await waiter.backend.claim(fixture.claim({ queue: true, ttlMs: 2_000 })));
    const { id } = ticketOn(waiter.proxy);
    const [node = ''] = (await fixture.nodes()).sort((a, b) => (a.slice(-10) < b.slice(-10) ? -1 : 1));
    await using visitor = await ZookeeperAdmin.connect(server.port);
    const endMs = performance.now() + 5_000;
    while (performance.now() < endMs) {
      await visitor.call(setData(node, `${grant.claim.owner} 10000`));
      await sleep(10);
    }
    expect(ticketOn(waiter.proxy).id).toBe(id);
    expect(waiter.doubts).toEqual([]);
  });
});

describe('a lease that is longer than any session', () => {
  it('outlives its process and expires at its TTL', async () => {
    await using fixture = new ZookeeperFixture(server);
    const first = await fixture.client();
    const second = await fixture.client();
    const grant = granted(await first.backend.claim(fixture.claim({ ttlMs: 600_000 })));
    await endSession(server.port, ticketOn(first.proxy));
    const { busy } = waiting(await second.backend.claim(fixture.claim()));
    expect(busy.expiresInMs).toBeGreaterThan(590_000);
    const short = { ...grant, claim: { ...grant.claim, ttlMs: 500 } };
    await until(async () => (await renewed(first.backend, short)) === 'renewed', 'the lease goes on');
    const long = { ...grant, claim: { ...grant.claim, ttlMs: 70_000 } };
    await until(async () => (await renewed(first.backend, long)) === 'renewed', 'and lasts again');
    expect(await second.backend.inspect(fixture.key)).toMatchObject({ holders: [{ fence: grant.fence }] });
    expect(await second.backend.release(grant, 300)).toBe('released');
    await first.backend.stop();
    await second.backend.stop();
    const third = await fixture.client();
    await until(
      async () => isGrant(await third.backend.claim(fixture.claim())),
      'the end of what nobody removed',
      // less than the renewed lease of 70 s
      30_000,
    );
  });
});

describe('a waiter', () => {
  it('that gives up during the creation of its node leaves none', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    const claim = fixture.claim({ queue: true });
    const held = proxy.holdReply(isClaim);
    const asked = failureOf(backend.claim(claim));
    await held.arrived;
    const abandoned = backend.abandon(claim);
    held.release();
    await abandoned;
    expect(await asked).toMatchObject({ certainty: 'denied' });
    expect(await fixture.nodes()).toEqual([]);
  });

  it('does not acquire early when its predecessor gives up', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const middle = fixture.claim({ queue: true });
    waiting(await backend.claim(middle));
    const last = waiting(await backend.claim(fixture.claim({ queue: true })));
    let hints = 0;
    last.onHint(() => hints++);
    await backend.abandon(middle);
    expect(waiting(await last.retry()).busy).toMatchObject({ holder: grant.claim.owner, ahead: 0 });
    expect(hints).toBe(0);
    await backend.release(grant);
    await until(() => hints === 1, 'its turn');
    granted(await last.retry());
  });

  it('acquires without a request, by watching its predecessor and its own node', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, waiter] = [await fixture.client(), await fixture.client()];
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const place = waiting(await waiter.backend.claim(fixture.claim({ queue: true })));
    const turn = listen(place);
    waiter.proxy.loseReply(([name = '']) => ['children', 'get', 'multi'].includes(name));
    await holder.backend.release(grant);
    await turn;
    expect(place.takeOver?.()).toMatchObject({ claim: { key: fixture.key } });
  });

  it('acquires although its watch event was lost', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, waiter] = [await fixture.client(), await fixture.client()];
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const claim = fixture.claim({ queue: true });
    const place = waiting(await waiter.backend.claim(claim));
    waiter.proxy.dropsNotifications = true;
    await holder.backend.release(grant);
    await until(() => waiter.proxy.droppedNotifications > 0, 'the event is dropped');
    await until(
      async () => (await waiter.backend.heartbeatWaiters!([claim])).includes(true),
      'a heartbeat detects the release',
    );
    granted(await place.retry());
  });

  it('holds from the handoff, not from its last heartbeat', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, next, last] = [await fixture.client(), await fixture.client(), await fixture.client()];
    let grant = granted(await holder.backend.claim(fixture.claim()));
    const line: { readonly backend: LockBackend; readonly place: PendingClaim }[] = [];
    for (const { backend } of [next, last])
      line.push({ backend, place: waiting(await backend.claim(fixture.claim({ queue: true }))) });
    let { backend: before } = holder;
    for (const { backend, place } of line) {
      const turn = listen(place);
      const endsAtMs = fixture.clock.now();
      await before.release(grant);
      await turn;
      grant = place.takeOver!()!;
      expect(grant.cameAtMs).toBeGreaterThanOrEqual(endsAtMs);
      before = backend;
    }
  });

  it('does not acquire while its released predecessor lingers', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, waiter] = [await fixture.client(), await fixture.client()];
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const place = waiting(await waiter.backend.claim(fixture.claim({ queue: true })));
    let hints = 0;
    place.onHint(() => hints++);
    expect(await holder.backend.release(grant, 400)).toBe('released');
    expect(waiting(await place.retry()).busy.expiresInMs).toBeGreaterThan(0);
    expect(hints).toBe(0);
    await until(() => hints === 1, 'its turn');
    granted(await place.retry());
  });

  it('does not acquire if its node was deleted manually while it was next', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, next, last] = [await fixture.client(), await fixture.client(), await fixture.client()];
    const grant = granted(await holder.backend.claim(fixture.claim()));
    const before = await fixture.nodes();
    const displaced = waiting(await next.backend.claim(fixture.claim({ queue: true })));
    const [own = ''] = (await fixture.nodes()).filter((path) => !before.includes(path));
    const adopter = waiting(await last.backend.claim(fixture.claim({ queue: true })));
    const turns = [listen(displaced), listen(adopter)];
    await using visitor = await ZookeeperAdmin.connect(server.port);
    await visitor.call(remove(own));
    await holder.backend.release(grant);
    await Promise.all(turns);
    const answers = await Promise.all(
      [displaced, adopter].map(async (one) => one.takeOver?.() ?? one.retry()),
    );
    expect(answers.filter(isGrant)).toHaveLength(1);
    expect(isGrant(answers[1]!)).toBe(true);
  });

  it('does not acquire if its node is deleted right after its predecessor', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [holder, next, last] = [await fixture.client(), await fixture.client(), await fixture.client()];
    granted(await holder.backend.claim(fixture.claim()));
    const displaced = waiting(await next.backend.claim(fixture.claim({ queue: true })));
    const [ahead, own] = (await fixture.nodes()).sort((a, b) => (a.slice(-10) < b.slice(-10) ? -1 : 1));
    const adopter = waiting(await last.backend.claim(fixture.claim({ queue: true })));
    const turns = [listen(displaced), listen(adopter)];
    // Both events arrive in one chunk.
    const held = next.proxy.holdReply(([name]) => name === 'sync');
    const look = next.backend.inspect('fixture:nobody');
    await held.arrived;
    await using visitor = await ZookeeperAdmin.connect(server.port);
    for (const path of [ahead!, own!]) await visitor.call(remove(path));
    await turns[1];
    held.release();
    await Promise.all([look, turns[0]]);
    granted(adopter.takeOver?.() ?? (await adopter.retry()));
    waiting(displaced.takeOver?.() ?? (await displaced.retry()));
  });

  it('that gives up while reading its predecessor gets no event for its own deletion', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client();
    granted(await backend.claim(fixture.claim()));
    const claim = fixture.claim({ queue: true });
    const held = proxy.holdReply(isClaim);
    const asked = failureOf(backend.claim(claim));
    await held.arrived;
    const before = await server.figure('sum_node_deleted_watch_count');
    const abandoned = backend.abandon(claim);
    held.release();
    await Promise.all([abandoned, asked]);
    expect((await server.figure('sum_node_deleted_watch_count')) - before).toBe(0);
  });

  it('acquires at once if its predecessor leaves before the watch is set', async () => {
    await using fixture = new ZookeeperFixture(server);
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const grant = granted(await holder.backend.claim(fixture.claim()));
    // The response lists a predecessor but is stale on arrival.
    const held = waiter.proxy.holdReply(([name]) => name === 'children');
    const asked = waiter.backend.claim(fixture.claim({ queue: true }));
    await held.arrived;
    await holder.backend.release(grant);
    held.release();
    granted(await asked);
  });

  it('is queued and notified after an attempt without waiting', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    const claim = fixture.claim();
    waiting(await backend.claim(claim));
    const hint = listen(waiting(await backend.claim({ ...claim, queue: true })));
    expect(await fixture.nodes()).toHaveLength(2);
    await backend.release(grant);
    await hint;
  });

  it('is excluded by another lock of the same process', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    granted(await backend.claim(fixture.claim()));
    const { busy } = waiting(await backend.claim(fixture.claim()));
    expect(busy.holder).toBe('owner-1');
  });

  it('is the only one of 200 that a handoff wakes, according to server metrics', async () => {
    await using fixture = new ZookeeperFixture(server);
    const clients = [
      await fixture.client(),
      await fixture.client(),
      await fixture.client(),
      await fixture.client(),
    ];
    const [first] = clients;
    let grant = granted(await first!.backend.claim(fixture.claim()));
    const line: { claim: Claim; place: PendingClaim; turn: Promise<void>; backend: LockBackend }[] = [];
    // Sends heartbeats as the core does, or the waiters would be dropped.
    const alive = setInterval(() => {
      for (const { backend } of clients) void backend.heartbeatWaiters?.(line.map(({ claim }) => claim));
    }, 300);
    for (let n = 0; n < 200; n++) {
      const { backend } = clients[n % 4]!;
      const claim = fixture.claim({ queue: true });
      const place = waiting(await backend.claim(claim));
      line.push({ claim, place, turn: listen(place), backend });
    }
    const events = (): Promise<number> => server.figure('sum_node_deleted_watch_count');
    const before = await events();
    let holder = first!.backend;
    for (const { place, turn, backend } of line) {
      await holder.release(grant);
      await turn;
      grant = granted(await place.retry());
      holder = backend;
    }
    clearInterval(alive);
    expect((await events()) - before).toBe(200);
    await holder.release(grant);
  });

  it('leaves no watch after 10,000 attempts without waiting', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const grant = granted(await backend.claim(fixture.claim()));
    for (let round = 0; round < 100; round++) {
      expect(await backend.renew([grant])).toEqual(['renewed']);
      await Promise.all(
        Array.from({ length: 100 }, async () => waiting(await backend.claim(fixture.claim()))),
      );
    }
    expect(await server.figure('watch_count')).toBe(0);
    await backend.release(grant);
    expect(await fixture.nodes()).toEqual([]);
  });
});

/**
 * The server may interleave other clients' requests with a claim's pipelined ones. This forces that before each named
 * request, holding it and all later requests of its session.
 */
function interleave(...steps: [type: number, between: () => Promise<unknown>][]): Disposable {
  const { call } = Session.prototype;
  let before: Promise<unknown> = Promise.resolve();
  const spy: jest.SpiedFunction<Session['call']> = jest
    .spyOn(Session.prototype, 'call')
    .mockImplementation(function (this: Session, request) {
      if (this !== spy.mock.contexts[0]) return call.call(this, request);
      const between = steps[0]?.[0] === request.type ? steps.shift()?.[1] : undefined;
      const answer = before.then(between).then(() => call.call(this, request));
      before = answer.catch(() => undefined);
      return answer;
    });
  return { [Symbol.dispose]: () => spy.mockRestore() };
}

describe('the simple recipe', () => {
  const [READS_NODE, READS_LINE] = [getData('/').type, getChildren('/').type];

  it('keeps the `lock` node of the next holder when a claim finds the key held and then its queue empty', async () => {
    await using fixture = new ZookeeperFixture(server);
    const [late, other] = [
      await fixture.client({ recipe: 'simple' }),
      await fixture.client({ recipe: 'simple' }),
    ];
    const first = granted(await other.backend.claim(fixture.claim()));
    using _ = interleave(
      [READS_LINE, () => other.backend.release(first)],
      [READS_NODE, () => other.backend.claim(fixture.claim())],
    );
    waiting(await late.backend.claim(fixture.claim({ queue: true })));
    expect((await fixture.nodes()).sort()).toEqual([
      `/interlock/${fixture.key}/lock`,
      expect.stringContaining('/x-'),
    ]);
  });

  it('grants a claim whose `lock` is deleted right after creation, with the token of its own node', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    const { backend } = await fixture.client({ recipe: 'simple' });
    const gate = `/interlock/${fixture.key}/lock`;
    const replaceGate = async (): Promise<void> => {
      await visitor.call(remove(gate));
      await visitor.call(create(gate, 'ephemeral', OPEN_ACL));
    };
    using _ = interleave([READS_NODE, replaceGate]);
    const { fence } = granted(await backend.claim(fixture.claim()));
    const own = (await fixture.nodes()).find((path) => path !== gate)!;
    expect(fence).toBe((await visitor.call(getData(own))).stat.czxid);
  });

  it('excludes the sequential recipe, which can evict its holder', async () => {
    await using fixture = new ZookeeperFixture(server);
    const usual = await fixture.client();
    const simple = await fixture.client({ recipe: 'simple' });
    const first = granted(await usual.backend.claim(fixture.claim()));
    const next = waiting(await simple.backend.claim(fixture.claim({ queue: true })));
    await Promise.all([listen(next), usual.backend.release(first)]);
    const second = granted(await next.retry());
    waiting(await usual.backend.claim(fixture.claim()));
    expect(await usual.backend.evict(fixture.key)).toBe(true);
    const third = granted(await simple.backend.claim(fixture.claim()));
    expect(await renewed(simple.backend, second)).toBe('gone');
    expect(await simple.backend.release(second)).toBe('gone');
    waiting(await simple.backend.claim(fixture.claim()));
    expect(third.fence > second.fence && second.fence > first.fence).toBe(true);
    await simple.backend.release(third);
    expect(await fixture.nodes()).toEqual([]);
  });

  it('keeps one node and the lock when the response to its creation is lost', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend, proxy } = await fixture.client({ recipe: 'simple' });
    const claim = fixture.claim();
    proxy.loseReply(([name]) => name === 'multi');
    expect(await failureOf(backend.claim(claim))).toMatchObject({ certainty: 'unknown' });
    const nodes = await fixture.nodes();
    const grant = granted(await backend.claim(claim));
    expect(await fixture.nodes()).toEqual(nodes);
    await backend.release(grant);
    expect(await fixture.nodes()).toEqual([]);
  });

  it('wakes all waiters on each release and admits one', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client({ recipe: 'simple' });
    const grant = granted(await backend.claim(fixture.claim()));
    const places = [];
    for (let n = 0; n < 20; n++) places.push(waiting(await backend.claim(fixture.claim({ queue: true }))));
    const all = Promise.all(places.map(listen));
    await backend.release(grant);
    await all;
    const answers = await Promise.all(places.map((place) => place.retry()));
    expect(answers.filter(isGrant)).toHaveLength(1);
  });
});

describe('the nodes of a key', () => {
  it('can be deleted while unused, and the fencing token still increases', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    const first = granted(await backend.claim(fixture.claim()));
    await backend.release(first);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    const path = `/interlock/${fixture.key}`;
    // The server may have removed the empty container first.
    await visitor.call(remove(path)).catch(() => undefined);
    expect(await server.paths('/interlock')).not.toContain(path);
    expect(granted(await backend.claim(fixture.claim())).fence).toBeGreaterThan(first.fence);
  });

  it('are removed by the server when they are not used any more', async () => {
    await using fixture = new ZookeeperFixture(server);
    const { backend } = await fixture.client();
    await backend.release(granted(await backend.claim(fixture.claim({ key: 'fixture:once' }))));
    const isThere = async (): Promise<boolean> =>
      (await server.paths('/interlock')).includes('/interlock/fixture:once');
    await until(async () => !(await isThere()), 'the server removed it');
  });

  it('may have foreign children, which are ignored', async () => {
    await using fixture = new ZookeeperFixture(server);
    await using visitor = await ZookeeperAdmin.connect(server.port);
    const { backend } = await fixture.client();
    await backend.release(granted(await backend.claim(fixture.claim())));
    const foreign = ['note', '_c_1234-lock-0000000000'].map((name) => `/interlock/${fixture.key}/${name}`);
    for (const path of foreign) await visitor.call(create(path, 'persistent', OPEN_ACL));
    const grant = granted(await backend.claim(fixture.claim()));
    expect(await backend.inspect(fixture.key)).toMatchObject({
      holders: [{ fence: grant.fence }],
      waiting: 0,
    });
    expect(await backend.evict(fixture.key)).toBe(true);
    expect(await fixture.nodes()).toEqual(foreign);
    for (const path of foreign) await visitor.call(remove(path));
  });
});

/** Treats a failed renewal as an unknown outcome, as the core does. */
async function renewed(backend: LockBackend, grant: Grant): Promise<RenewOutcome | undefined> {
  const [outcome] = await backend.renew([grant]).catch(() => []);
  return outcome;
}
