import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { promises as dns } from 'node:dns';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockConfigurationError } from 'nestjs-interlock';
import { etcd, type EtcdOptions } from 'nestjs-interlock/etcd';
import { EtcdClient } from '../../../lib/backends/etcd/client/etcd-client.js';
import { Watcher } from '../../../lib/backends/etcd/client/watcher.js';
import { Locks } from '../../../lib/core/locks.js';
import type { BackendError } from '../../../lib/spi/backend-error.js';
import type { Grant, LockBackend, PendingClaim } from '../../../lib/spi/lock-backend.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { Certificate } from '../../support/servers/certificate.js';
import { EtcdCluster, EtcdServer } from '../../support/servers/etcd-server.js';
import { failureOf } from '../../support/apps/guarded-app.js';
import { EtcdProxyConnection } from '../../support/network/etcd-protocol.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { freePort } from '../../support/network/ports.js';
import { reportRetry } from '../../support/report-retry.js';
import { until, untilReady } from '../../support/until.js';

async function startFailure(backend: LockBackend): Promise<{ message: string; certainty: string }> {
  const fixture = new BackendFixture();
  const failure = await failureOf(fixture.start(backend));
  await fixture.stopAll();
  return failure as { message: string; certainty: string };
}

function granted(answer: Grant | PendingClaim): Grant {
  if ('fence' in answer) return answer;
  throw new Error(`it has to wait: ${JSON.stringify(answer.busy)}`);
}

describe('etcd()', () => {
  it.each([
    ['', /received ""/],
    ['http://etcd1:2379,,etcd2', /cannot parse the address ""/],
    ['etcd1:99999', /cannot parse the address "etcd1:99999"/],
    ['redis://localhost:6379', /cannot parse the address/],
    ['http://etcd1:2379/a//b', /received the invalid folder "\/a\/\/b"/],
  ])('rejects the address %j with a descriptive error', (address, message) => {
    expect(() => etcd(address)).toThrow(message);
    expect(() => etcd(address)).toThrow(LockConfigurationError);
  });

  it.each([
    [{ username: 'locks' }, /username and password together/],
    [{ timeout: 5 }, /no option "timeout"; valid options: username, password, tls, folder/],
    [{ tls: { cert: 'x' } }, /tls\.cert and tls\.key together/],
    [{ tls: { pfx: 'x' } }, /has no tls option "pfx"; valid options: ca, cert, key/],
    [{ folder: 'a/' }, /without a trailing slash/],
  ])('rejects the options %j with a descriptive error', (options, message) => {
    expect(() => etcd('localhost', options as EtcdOptions)).toThrow(message);
  });

  it('does not replace an undefined address with a default', () => {
    expect(() => etcd(undefined as unknown as string)).toThrow(/received undefined as its address/);
  });
});

describe('one member', () => {
  it('that is unreachable is named in a retryable error', async () => {
    const port = await freePort();
    const { message, certainty } = await startFailure(etcd(`http://127.0.0.1:${port}`));
    expect(message).toMatch(
      `etcd at 127.0.0.1:${port} did not accept the connection: no connection: connect ECONNREFUSED`,
    );
    expect(certainty).toBe('unknown');
  });

  it('that is full allows renewal and release, and reports the cause in errors and health checks', async () => {
    await using server = await EtcdServer.start('--quota-backend-bytes=200000');
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(etcd(server.url));
    const grant = granted(await backend.claim(fixture.claim()));
    const text = 'x'.repeat(50_000);
    for (let nth = 0; nth < 20; nth++) await server.ctl('put', `filler/${nth}`, text).catch(() => undefined);
    expect(await backend.renew([grant])).toEqual(['renewed']);
    const failure = await failureOf(backend.claim(fixture.claim({ key: 'fixture:other' })));
    expect(failure).toMatchObject({
      certainty: 'denied',
      message: expect.stringMatching(/database space exceeded, so no new locks are granted: .*alarm disarm/),
    });
    expect(await backend.nodes()).toMatchObject([{ state: 'down', error: expect.stringMatching(/NOSPACE/) }]);
    expect(await backend.release(grant)).toBe('released');
    await fixture.stopAll();
  });

  it('with authentication serves an authorized user beyond the expiry of its token', async () => {
    await using server = await EtcdServer.start('--auth-token-ttl=2');
    const as = ['--user', 'root:secret'];
    await server.ctl('user', 'add', 'root:secret');
    await server.ctl('user', 'grant-role', 'root', 'root');
    await server.ctl('user', 'add', 'locks:pass word');
    await server.ctl('role', 'add', 'locks');
    await server.ctl('role', 'grant-permission', 'locks', 'readwrite', '--prefix=true', 'interlock/');
    await server.ctl('user', 'grant-role', 'locks', 'locks');
    await server.ctl('user', 'add', 'other:other');
    await server.ctl('auth', 'enable');
    const nobody = await startFailure(etcd(server.url));
    expect(nobody).toMatchObject({
      certainty: 'denied',
      message: expect.stringMatching(/pass a username and password to etcd\(\)/),
    });
    const wrong = await startFailure(etcd(server.url, { username: 'locks', password: 'wrong' }));
    expect(wrong.message).toMatch(/check the username and password passed to etcd\(\)/);
    expect(wrong.message).not.toContain('wrong');
    const other = await startFailure(etcd(server.url, { username: 'other', password: 'other' }));
    expect(other.message).toMatch(/grant the user read and write access to the key prefix interlock\//);
    const url = `etcd://locks:pass%20word@127.0.0.1:${server.port}`;
    const settings = { prefix: 'login', ttl: '2s' } as const;
    const [holder, waiter] = [new Locks(etcd(url), settings), new Locks(etcd(url), settings)];
    const lease = await holder.acquire('k');
    const next = waiter.acquire('k', { wait: '60s' });
    await sleep(6_000);
    lease.signal.throwIfAborted();
    await lease.release();
    await (await next).release();
    await Promise.all([holder.stop(), waiter.stop()]);
    expect(await server.ctl(...as, 'get', '--prefix', 'interlock/login')).toBe('');
  });

  it('with TLS is reached with mutually trusted certificates', async () => {
    const certificate = await Certificate.issue();
    const { file, keyFile } = certificate;
    const [cert, key] = [await certificate.read(), await readFile(keyFile)];
    await using server = await EtcdServer.startSecure(file, keyFile);
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(etcd(server.url, { tls: { ca: cert, cert, key } }));
    const grant = granted(await backend.claim(fixture.claim()));
    expect(await backend.release(grant)).toBe('released');
    expect(await backend.nodes()).toMatchObject([
      { state: 'up', role: 'leader', version: expect.any(String) },
    ]);
    await fixture.stopAll();
    expect((await startFailure(etcd(server.url))).message).toMatch(
      /self-signed certificate.*or the certificate itself/s,
    );
    await certificate.remove();
  });

  it('with TLS is refused at an IP address that its certificate does not name', async () => {
    const certificate = await Certificate.issue('IP:127.0.0.1,DNS:etcd.invalid');
    const { file, keyFile } = certificate;
    const [cert, key] = [await certificate.read(), await readFile(keyFile)];
    await using server = await EtcdServer.startSecure(file, keyFile);
    const port = Number(new URL(server.url).port);
    await using relay = createServer((client) =>
      pipeline(client, connect(port, '127.0.0.1'), client, () => undefined),
    );
    await once(relay.listen(port, '127.0.0.2'), 'listening');
    const failure = await startFailure(etcd(`https://127.0.0.2:${port}`, { tls: { ca: cert, cert, key } }));
    expect(failure.message).toContain('does not match certificate');
    await certificate.remove();
  });
});

describe('a connection attempt that is not answered', () => {
  const PAST_HANDSHAKE_TIMEOUT_MS = 5_100;
  let server: EtcdServer;
  let proxy: FaultProxy;
  let clock: ManualClock;
  let client: EtcdClient;
  let watcher: Watcher;
  beforeAll(async () => {
    server = await EtcdServer.start();
  });
  beforeEach(async () => {
    proxy = await FaultProxy.to(server.port, Math.random, EtcdProxyConnection);
    clock = new ManualClock();
    const addresses = [`127.0.0.1:${proxy.port}`] as const;
    client = await EtcdClient.open({ addresses, tls: undefined, login: undefined, clock });
    watcher = new Watcher(client, clock, () => undefined);
    proxy.pause();
  });
  afterEach(async () => {
    watcher.close();
    client.close();
    await proxy.stop();
  });
  afterAll(() => server.stop());

  const untilConnected = (): Promise<void> => until(() => proxy.connections > 0, 'a connection');
  /** The clock advances too, because the proxy can see a connection before the client starts its timer. */
  const responds = async (): Promise<boolean> => {
    await clock.advance(PAST_HANDSHAKE_TIMEOUT_MS);
    return client.call('Maintenance/Status', {}).then(
      () => true,
      () => false,
    );
  };

  /** Returns a function that tells whether the server has confirmed the watch. */
  function watch(): () => boolean {
    const onBegin = jest.fn();
    watcher.watch({ key: 'k' }, { onBegin, onEvents: () => undefined, onBreak: () => undefined });
    return () => onBegin.mock.calls.length > 0;
  }

  it('is replaced if it follows a refused one', async () => {
    await proxy.refuse();
    await expect(client.call('Maintenance/Status', {})).rejects.toThrow('ECONNREFUSED');
    await proxy.accept();
    await untilConnected();
    proxy.dropSilently();
    proxy.resume();
    await until(responds, 'a response');
  });

  it('is replaced if its TLS handshake follows a refused one', async () => {
    await proxy.refuse();
    const secure = await EtcdClient.open({
      addresses: [`localhost:${proxy.port}`],
      tls: {},
      login: undefined,
      clock,
    });
    try {
      await expect(secure.call('Maintenance/Status', {})).rejects.toThrow('ECONNREFUSED');
      await proxy.accept();
      await untilConnected();
      await until(
        () => clock.advance(PAST_HANDSHAKE_TIMEOUT_MS).then(() => proxy.accepted > 1),
        'another attempt',
      );
    } finally {
      secure.close();
    }
  });

  it('is replaced without resolving the name of the member again', async () => {
    client.close();
    await proxy.refuse();
    client = await EtcdClient.open({
      addresses: [`localhost:${proxy.port}`],
      tls: undefined,
      login: undefined,
      clock,
    });
    await expect(client.call('Maintenance/Status', {})).rejects.toThrow('ECONNREFUSED');
    const lookup = jest.spyOn(dns, 'lookup').mockRejectedValue(new Error('EAI_AGAIN'));
    try {
      await proxy.accept();
      await untilConnected();
      proxy.dropSilently();
      proxy.resume();
      await until(responds, 'a response');
    } finally {
      lookup.mockRestore();
    }
  });

  it('is replaced if only a watch waits for it', async () => {
    const hasBegun = watch();
    await untilConnected();
    proxy.dropSilently();
    proxy.resume();
    await until(() => clock.advance(PAST_HANDSHAKE_TIMEOUT_MS).then(hasBegun), 'the watch to begin');
  });

  it('is kept if it is answered after a few seconds', async () => {
    const hasBegun = watch();
    await untilConnected();
    await clock.advance(4_000);
    proxy.resume();
    await until(hasBegun, 'the watch to begin');
    expect(proxy.accepted).toBe(1);
  });

  it('outlasts a blocked event loop, and is kept once it is answered', async () => {
    const hasBegun = watch();
    await untilConnected();
    clock.skip(10 * PAST_HANDSHAKE_TIMEOUT_MS);
    await clock.advance(100);
    proxy.resume();
    await until(hasBegun, 'the watch to begin');
    await clock.advance(10 * PAST_HANDSHAKE_TIMEOUT_MS);
    await client.call('Maintenance/Status', {});
    expect(proxy.accepted).toBe(1);
  });
});

describe('three members', () => {
  let cluster: EtcdCluster;
  beforeAll(async () => {
    cluster = await EtcdCluster.start();
  });
  afterAll(() => cluster.stop());

  it('keep a lock across a leader change and a pause of the connected member', async () => {
    const locks = new Locks(etcd(cluster.url), { prefix: 'moved', ttl: '3s' });
    const other = new Locks(etcd(cluster.url), { prefix: 'moved', ttl: '3s' });
    // Both connect to the first member.
    const random = jest.spyOn(Math, 'random').mockReturnValue(0);
    await Promise.all([locks.start(), other.start()]);
    random.mockRestore();
    const lease = await locks.acquire('k');
    const next = other.acquire('k', { wait: '60s' });
    const [follower] = await cluster.followers();
    await (await cluster.leader()).ctl('move-leader', await follower!.id());
    await until(async () => (await follower!.isLeader()) === true, 'another leader');
    const [asked] = cluster.servers;
    await asked!.freeze();
    await sleep(6_000);
    lease.signal.throwIfAborted();
    await lease.release();
    const late = await next;
    expect(late.fence).toBeGreaterThan(lease.fence);
    await late.release();
    await asked!.thaw();
    await cluster.untilUp();
    await Promise.all([locks.stop(), other.stop()]);
  });

  it('fail a claim that was forwarded to a paused leader once a new one is elected', async () => {
    const fixture = new BackendFixture();
    const failures: unknown[] = [];
    // A busy machine can cause an election before the claim is sent, and the new leader then rightly grants it.
    for (let attempt = 0; attempt < 3 && failures.length === 0; attempt++) {
      if (attempt > 0)
        reportRetry(`${expect.getState().currentTestName}: an earlier election let etcd grant the claim`);
      const leader = await cluster.leader();
      const follower = cluster.servers.find((server) => server !== leader);
      const { backend } = await fixture.start(etcd(follower!.url));
      const earlier = granted(await backend.claim(fixture.claim({ key: 'passed-on' })));
      expect(await backend.release(earlier)).toBe('released');
      await leader.freeze();
      const claim = fixture.claim({ key: 'passed-on' });
      const answer = await backend.claim(claim).catch(async (error: unknown) => {
        failures.push(error);
        await untilReady(
          async () => (await backend.nodes()).some(({ state }) => state === 'up'),
          'a new leader',
        );
        return backend.claim(claim);
      });
      expect(await backend.release(granted(answer))).toBe('released');
      await leader.thaw();
      await cluster.untilUp();
    }
    await fixture.stopAll();
    // A member that is already in an election rejects the claim instead of forwarding it.
    const { certainty, message } = Object(failures[0]) as Partial<BackendError>;
    expect(`${certainty}: ${message}`).toMatch(
      /^unknown: .*the leader changed during the request|is electing a leader/,
    );
  });

  it('grant no lock without a quorum, report the cause, and report no lock as lost', async () => {
    const fixture = new BackendFixture();
    const { backend } = await fixture.start(etcd(cluster.url));
    const grant = granted(await backend.claim(fixture.claim()));
    const [, ...others] = cluster.servers;
    for (const server of others) await server.kill();
    await until(async () => {
      const nodes = await backend.nodes();
      return nodes.some(({ error = '' }) => error.includes('it has no leader'));
    }, 'the one that is left says so');
    expect(await backend.renew([grant]).catch(() => ['unknown'])).toEqual(['unknown']);
    expect(await failureOf(backend.claim(fixture.claim()))).toMatchObject({ name: 'BackendError' });
    await Promise.all(others.map((server) => server.restart()));
    await cluster.untilUp();
    await until(async () => (await backend.renew([grant]).catch(() => []))[0] === 'renewed', 'the renewal');
    await fixture.stopAll();
  });
});

it('a holder and a waiter fail over from a responsive but partitioned member', async () => {
  await using cluster = await EtcdCluster.startPartitionable();
  const leader = await cluster.leader();
  const [asked, other] = await cluster.followers();
  const url = [asked, other, leader].map((server) => server!.url).join(',');
  const [holder, waiter] = [0, 1].map(() => new Locks(etcd(url), { prefix: 'apart', ttl: '6s' }));
  // Both connect to the first member.
  const random = jest.spyOn(Math, 'random').mockReturnValue(0);
  await Promise.all([holder!.start(), waiter!.start()]);
  random.mockRestore();
  try {
    const lease = await holder!.acquire('k');
    const next = waiter!.acquire('k', { wait: '60s' });
    await until(async () => (await holder!.inspect('k'))?.waiting === 1, 'the waiter');
    await cluster.isolate(asked!);
    await until(async () => JSON.stringify(await holder!.health()).includes('it has no leader'), 'its word');
    await sleep(6_000);
    lease.signal.throwIfAborted();
    expect(await lease.release()).toBe(true);
    expect((await next).fence).toBeGreaterThan(lease.fence);
  } finally {
    await Promise.all([holder!.stop(), waiter!.stop()]);
  }
});
