import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockConfigurationError } from 'nestjs-interlock';
import { zookeeper, type ZookeeperOptions } from 'nestjs-interlock/zookeeper';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { freePort } from '../../support/network/ports.js';
import { ZookeeperEnsemble, ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { until } from '../../support/until.js';
import { ZookeeperFixture } from '../../support/backends/zookeeper-fixture.js';
import { ZookeeperAdmin } from '../../support/backends/zookeeper-admin.js';

async function startFailure(backend: LockBackend): Promise<{ message: string; certainty: string }> {
  const fixture = new BackendFixture();
  const failure = await failureOf(fixture.start(backend));
  await fixture.stopAll();
  return failure as { message: string; certainty: string };
}

describe('zookeeper()', () => {
  it.each([
    ['', /received ""/],
    ['zk1:2181,,zk2', /cannot parse the server ""/],
    ['zk1:99999', /cannot parse the server "zk1:99999"/],
    ['redis://localhost:6379', /cannot parse the server|cannot parse its address/],
    ['zk1:2181/app//locks', /invalid path "\/app\/\/locks"/],
    ['zk1:2181/app/../locks', /received the invalid path/],
  ])('rejects the address %j with a descriptive error', (address, message) => {
    expect(() => zookeeper(address)).toThrow(message);
    expect(() => zookeeper(address)).toThrow(LockConfigurationError);
  });

  it.each([
    [{ username: 'locks' }, /username and password together/],
    [{ timeout: 5 }, /no option "timeout"; valid options: username, password, tls, recipe, create/],
    [{ recipe: 'herd' }, /no recipe "herd"; use sequential or simple/],
    [{ create: 'no' }, /create is "no"; use true/],
  ])('rejects the options %j with a descriptive error', (options, message) => {
    expect(() => zookeeper('localhost', options as ZookeeperOptions)).toThrow(message);
  });

  it('does not replace an undefined address with a default', () => {
    expect(() => zookeeper(undefined as unknown as string)).toThrow(/received undefined as its address/);
  });
});

describe('one server', () => {
  let server: ZookeeperServer;
  beforeAll(async () => {
    server = await ZookeeperServer.start('maxSessionTimeout=4000');
  });
  afterAll(() => server.stop());

  it('that is unreachable is named in a retryable error', async () => {
    const port = await freePort();
    const { message, certainty } = await startFailure(zookeeper(`127.0.0.1:${port}`));
    expect(message).toMatch(
      `ZooKeeper at 127.0.0.1:${port} did not open a session: 127.0.0.1:${port}: connect ECONNREFUSED`,
    );
    expect(certainty).toBe('unknown');
  });

  it('that allows only short sessions uses timed nodes for longer leases', async () => {
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(zookeeper(server.url));
    const claim = fixture.claim({ ttlMs: 15_000 });
    const answer = await backend.claim(claim);
    expect(answer).toMatchObject({ claim });
    expect(await server.paths('/interlock/trial:key')).toEqual([expect.stringMatching(/\/tx-/)]);
    if ('fence' in answer) expect(await backend.release(answer)).toBe('released');
    expect(await server.paths('/interlock/trial:key')).toEqual([]);
    await fixture.stopAll();
  });

  it('reports its health', async () => {
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(zookeeper(server.url));
    const [node] = await backend.nodes();
    expect(node).toMatchObject({
      node: server.url,
      role: 'standalone',
      state: 'up',
      version: expect.stringMatching(/^3\./),
    });
    await using _visitor = await ZookeeperAdmin.connect(server.port);
    const [withVisitor] = await backend.nodes();
    expect([node?.connections, withVisitor?.connections]).toEqual([1, 2]);
    expect(node?.latencyMs).toBeGreaterThan(0);
    await fixture.stopAll();
  });

  it('at its connection limit is distinguished from an unreachable one', async () => {
    await using full = await ZookeeperServer.start('maxClientCnxns=3');
    const visitors = [];
    for (let n = 0; n < 3; n++) visitors.push(await ZookeeperAdmin.connect(full.port));
    const { message } = await startFailure(zookeeper(full.url));
    expect(message).toMatch(/rejects connections: .*maxClientCnxns/);
    for (const visitor of visitors) await visitor[Symbol.asyncDispose]();
  });

  it('denies other users access to authenticated locks, with a remedy', async () => {
    const fixture = new BackendFixture();
    const address = `${server.url}/deep/down/here`;
    const { backend } = await fixture.start(zookeeper(`zookeeper://locks:secret@${address}`));
    await backend.claim(fixture.claim({ ttlMs: 1_000 }));
    const { message, certainty } = await startFailure(
      zookeeper(address, { username: 'locks', password: 'wrong' }),
    );
    expect(message).toMatch(
      /permission denied: pass zookeeper\(\) the username and password .*\/deep\/down\/here\/interlock/,
    );
    expect(message).not.toContain('wrong');
    expect(certainty).toBe('denied');
    await fixture.stopAll();
  });
});

describe('three servers', () => {
  let ensemble: ZookeeperEnsemble;
  beforeAll(async () => {
    ensemble = await ZookeeperEnsemble.start('4lw.commands.whitelist=srvr,mntr');
  });
  afterAll(() => ensemble.stop());

  it('keep a lock when the server of its holder fails', async () => {
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(zookeeper(ensemble.url));
    const answer = await backend.claim(fixture.claim({ ttlMs: 30_000 }));
    const grant = 'fence' in answer ? answer : undefined;
    // The health check counts as a connection.
    const counts = await Promise.all(ensemble.servers.map((one) => one.figure('num_alive_connections')));
    const lost = ensemble.servers[counts.findIndex((count) => count > 1)]!;
    await lost.kill();
    await ensemble.leader();
    await until(async () => (await backend.nodes()).some(({ role }) => role === 'follower'), 'a follower');
    const nodes = await backend.nodes();
    expect(nodes.filter(({ state }) => state === 'up')).toHaveLength(2);
    expect(new Set(nodes.map(({ role }) => role))).toEqual(new Set(['leader', 'follower', 'unknown']));
    await until(async () => (await backend.renew([grant!]).catch(() => []))[0] === 'renewed', 'the renewal');
    await lost.restart();
    await fixture.stopAll();
  });

  it('grant no lock through a partitioned leader that still responds', async () => {
    await using fixture = new ZookeeperFixture(await ensemble.leader());
    const holder = await fixture.client();
    const waiter = await fixture.client();
    const claim = fixture.claim({ queue: true });
    const grant = await holder.backend.claim(fixture.claim());
    const place = await waiter.backend.claim(claim);
    if (!('fence' in grant) || 'fence' in place) throw new Error('one holds, and one waits');
    waiter.proxy.dropsNotifications = true;
    await holder.backend.release(grant);
    const others = await ensemble.followers();
    await Promise.all(others.map((server) => server.freeze()));
    expect(await waiter.backend.inspect(fixture.key)).toMatchObject({ holders: [{ owner: claim.owner }] });
    expect(await failureOf(place.retry())).toMatchObject({ name: 'BackendError', certainty: 'unknown' });
    await Promise.all(others.map((server) => server.thaw()));
    await ensemble.untilUp();
    waiter.proxy.dropsNotifications = false;
    await until(async () => 'fence' in (await place.retry().catch(() => place)), 'its turn');
  });

  it('grant no lock without a quorum, and report the cause', async () => {
    const [first, ...others] = ensemble.servers;
    for (const server of others) await server.kill();
    const { message } = await startFailure(zookeeper(ensemble.url));
    expect(message).toMatch(/rejects connections: it has no quorum/);
    expect(first?.alive).toBe(true);
    await Promise.all(others.map((server) => server.restart()));
  });
});

it('a partitioned server in read-only mode grants no lock and is reported as down', async () => {
  await using ensemble = await ZookeeperEnsemble.startWith(['readonlymode.enabled=true']);
  const fixture = new BackendFixture();
  const { backend } = await fixture.start(zookeeper(ensemble.url));
  const [last, ...others] = ensemble.servers;
  for (const server of others) await server.kill();
  await until(async () => (await last!.ask('isro').catch(() => '')) === 'ro', 'it is read-only');
  expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ name: 'BackendError' });
  expect(await backend.nodes()).toContainEqual(
    expect.objectContaining({ state: 'down', error: 'it is read-only because it has lost its quorum' }),
  );
  expect((await startFailure(zookeeper(ensemble.url))).message).toMatch(/it has no quorum/);
  await fixture.stopAll();
});
